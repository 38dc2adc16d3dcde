"""`oxide replace NODE...`: reinstall nodes, on the same servers or on new ones."""

import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.stale_nodes import delete_node_of
from oxide_components.cluster.hetzner.stock import NoTrialServerError
from oxide_components.cluster.nodes.replacement import Loss, Replacement, Target
from oxide_components.cluster.scheduling.advice import doubtful_claims_warning
from oxide_components.cluster.state.clusters import preview_needs_api
from oxide_components.commands.advice import for_stack
from oxide_components.commands.output.streams import unfiltered_stdout
from oxide_components.commands.plan.preview import next_run
from oxide_components.commands.question import confirms
from oxide_components.commands.recovery.applications import fails_only_at_charts, provider_errors
from oxide_components.commands.recovery.lost_volumes import reconnect_commands
from oxide_components.commands.recovery.recover import refresh_and_update
from oxide_components.commands.state.stack import PulumiCli, exported
from oxide_components.common.process.progress import on_terminal
from oxide_components.errors import OxideError, listed
from oxide_components.settings.argument_messages import with_arguments

from . import address as replace_address
from .stock import require_stock
from .targets import targets_of


@dataclass(frozen=True, kw_only=True)
class Request:
    """The command-line arguments of `oxide replace`."""

    nodes: Sequence[str]
    confirmed: bool = False
    new_server: bool = False
    new_address: bool = False
    erase_local_volumes: bool = False
    ignore_stock: bool = False

    def command(self, *more: str) -> str:
        """Return the command line that repeats this request, with `more` flags appended."""
        flags = {
            "--new-server": self.new_server,
            "--new-address": self.new_address,
            "--ignore-stock": self.ignore_stock,
            "--erase-local-volumes": self.erase_local_volumes,
            "--yes": self.confirmed,
        }
        given = [flag for flag, is_set in flags.items() if is_set]
        return " ".join(["oxide replace", *self.nodes, *given, *more])

    def without(self, names: Sequence[str]) -> Request:
        return replace(self, nodes=[name for name in self.nodes if name not in names])


def replace_nodes(pulumi: PulumiCli, request: Request) -> int:
    """Run `oxide replace`, and return its exit code."""
    if request.new_address:
        return _change_addresses(pulumi, request)
    targets = targets_of(pulumi, request.nodes)
    if request.new_server and targets:
        _require_preview(pulumi)
    losses, batches = _checked(targets, request)
    if targets and not _is_agreed(request, targets, losses):
        print("Nothing was changed.", file=sys.stderr)
        return 1
    for batch in batches:
        if request.new_server and not request.ignore_stock:
            _refuse_without_stock(request, batch)
        _run(request, batch, losses, pulumi.stack)
        request = request.without([target.wanted.name for target in batch])
        if request.new_server:
            _create_servers(pulumi, request)
    if request.nodes and not (request.new_server and targets):
        names = ", ".join(request.nodes)
        print(f"{names} has no server. Running an update with a refresh to create one.", flush=True)
        _create_servers(pulumi, request.without(request.nodes))
    return 0


def _require_preview(pulumi: PulumiCli) -> None:
    if pulumi.show("preview") == 0:
        return
    needs_api = preview_needs_api(exported(pulumi))
    if not needs_api or pulumi.was_interrupted or not fails_only_at_charts(next_run(pulumi)):
        raise OxideError("The preview has failed, so no server was deleted")


def _change_addresses(pulumi: PulumiCli, request: Request) -> int:
    if request.new_server:
        raise OxideError(
            "--new-address keeps the server, so it cannot be combined with --new-server. Run "
            f"`{replace(request, new_server=False).command()}`"
        )
    targets = replace_address.checked(pulumi, request.nodes)
    if not (request.confirmed or confirms()):
        print("Nothing was changed.", file=sys.stderr)
        return 1
    try:
        replace_address.change_addresses(pulumi, targets)
    except OxideError as error:
        raise OxideError(f"{error}. To resume, run `{request.command()}`") from None
    return 0


@contextmanager
def _replacing(target: Target) -> Iterator[Replacement]:
    try:
        with on_terminal(), target.props.locked() as talosctl:
            yield Replacement(talosctl, target)
    except OxideError as error:
        raise OxideError(with_arguments(str(error), target.form)) from None


def _checked(
    targets: Sequence[Target], request: Request
) -> tuple[dict[str, Loss], list[list[Target]]]:
    """
    Check all nodes, and return what each would lose and the batches in which to replace them.

    Nodes that hang are erased together and first: etcd adds no member while another is down.
    """
    losses = {}
    hanging = []
    others = []
    for target in targets:
        with _replacing(target) as replacement:
            losses[replacement.name] = replacement.check(new_server=request.new_server)
            if replacement.hangs():
                hanging.append(target)
            else:
                others.append([target])
    return losses, [hanging, *others] if hanging else others


def _run(
    request: Request, batch: Sequence[Target], losses: Mapping[str, Loss], stack: str | None
) -> None:
    """Replace the nodes of one batch. The advice after an error omits nodes that are finished."""
    try:
        for target in batch:
            with _replacing(target) as replacement:
                replacement.erase(new_server=request.new_server, agreed=losses[replacement.name])
            if request.new_server:
                _delete_node(target)
        if not request.new_server:
            for target in batch:
                with _replacing(target) as replacement:
                    name = replacement.name
                    is_in_service = replacement.finish(has_api=losses[name].volumes is not None)
                request = request.without([name])
                if is_in_service:
                    print(
                        f"{name} is healthy and in service, with Talos reinstalled on the same server."
                    )
                else:
                    then = for_stack("Run `pulumi up --refresh` next", stack)
                    print(f"{name} has booted with Talos reinstalled. {then}.")
    except OxideError as error:
        raise OxideError(f"{error}. To resume, run `{request.command()}`") from None


def _delete_node(target: Target) -> None:
    """Keep the new server from taking over the old Node. Without the API, the update does that."""
    with suppress(ApiUnavailableError):
        api = KubernetesApi(target.props.kubeconfig)
        delete_node_of(api, target.wanted.name, target.props.server_id)


def _create_servers(pulumi: PulumiCli, rest: Request) -> None:
    deployment = exported(pulumi, "--show-secrets")
    if provider_errors(deployment) or reconnect_commands(pulumi, deployment):
        code = refresh_and_update(pulumi, deployment, confirmed=rest.confirmed)
        resume = "`oxide recover`"
    else:
        code = pulumi.show("up", "--refresh", *["--yes"] * rest.confirmed)
        resume = "`pulumi up --refresh`. If the stack is locked, run `oxide recover` instead"
    if code:
        then = f". Then run `{rest.command()}`" if rest.nodes else ""
        raise OxideError(
            "The update that creates the new server has not finished. To resume, run "
            f"{resume}{then}"
        )


def _refuse_without_stock(request: Request, batch: Sequence[Target]) -> None:
    """Raise if a node might not get a new server. It must then keep its old one."""
    try:
        with on_terminal():
            require_stock(batch)
    except NoTrialServerError as error:
        rebuild = replace(request, new_server=False).command()
        setting = with_arguments("fallbackServerTypes", batch[0].form)
        raise OxideError(
            f"{error}, so {error.node.name} keeps its server. To reinstall the node on that "
            f"server, run `{rebuild}`. To allow another server type, add it to {setting} "
            "and run `pulumi up`. To delete the server anyway, run "
            f"`{request.command('--ignore-stock')}`"
        ) from None


@unfiltered_stdout()
def _is_agreed(request: Request, targets: Sequence[Target], losses: Mapping[str, Loss]) -> bool:
    _refuse_volumes(request, losses)
    effect = "deletes its server" if request.new_server else "erases its disk"
    for target in targets:
        name = target.wanted.name
        loss = losses[target.wanted.name]
        if loss.volumes is None:
            print(f"This stops {name} without a drain and {effect}, including any local volumes.")
        else:
            print(f"This drains {name}, if it is running, and {effect}.")
        if loss.volumes:
            print(f"{_local_text(name, loss)}, and will be lost.")
        for message in loss.at_hetzner:
            print(f"{message}.")
    if maybe_local := sorted({*loss.maybe_local for loss in losses.values()}):
        print(f"{doubtful_claims_warning(maybe_local)}.")
    print("Hetzner volumes keep their data.")
    if request.new_server and not request.ignore_stock:
        print("Before each deletion, a trial server checks the stock. It is billed for one hour.")
    if not request.new_server:
        versions = listed(sorted({target.wanted.talos_version for target in targets}))
        print(
            f"The nodes get Talos {versions} and the machine config of the last `pulumi up`. "
            "Settings that you have changed since then are not used."
        )
    return request.confirmed or confirms()


def _refuse_volumes(request: Request, losses: Mapping[str, Loss]) -> None:
    """Require `--erase-local-volumes`, unless the prompt can name the PVCs."""
    if request.erase_local_volumes:
        return
    for name, loss in losses.items():
        if loss.volumes is None:
            reason = (
                f"The Kubernetes API does not answer, so {name} cannot be drained, and Oxide "
                "cannot check whether it has local PersistentVolumes"
            )
        elif loss.volumes and request.confirmed:
            reason = f"{_local_text(name, loss)}, and would be lost"
        else:
            continue
        raise OxideError(
            f"{reason}. Nothing was changed. To erase the disk anyway, run "
            f"`{request.command('--erase-local-volumes')}`"
        )


def _local_text(name: str, loss: Loss) -> str:
    return f"The data of {listed(sorted(loss.volumes or ()))} is on the local disk of {name}"
