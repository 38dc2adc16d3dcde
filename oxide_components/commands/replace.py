"""`oxide replace NODE`: reinstall one node, on the same server or on a new one."""

import sys
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from oxide_components.engine.progress import on_terminal
from oxide_components.engine.properties import load
from oxide_components.engine.run import Run
from oxide_components.engine.shared_credentials import CREDENTIALS
from oxide_components.errors import OxideError, UntouchedError, listed
from oxide_components.facts.certificates import has_expired
from oxide_components.facts.nodes import WantedNode
from oxide_components.hetzner.project import Project
from oxide_components.hetzner.sold_out import sold_out_reason
from oxide_components.rollout.node_config import NodeConfigProps
from oxide_components.rollout.node_props import NodeProps
from oxide_components.rollout.replacement import Replacement

from .accounts import Accounts
from .recorded_cluster import unwrapped
from .stack import PulumiCli, exported, identities_of, resources_of


@dataclass(frozen=True, kw_only=True)
class Request:
    """The command-line arguments of `oxide replace`."""

    node: str
    confirmed: bool = False
    new_server: bool = False
    erase_local_volumes: bool = False
    ignore_stock: bool = False

    def command(self, *more: str) -> str:
        """Return the command line that repeats this request, with `more` flags appended."""
        flags = {
            "--new-server": self.new_server,
            "--ignore-stock": self.ignore_stock,
            "--erase-local-volumes": self.erase_local_volumes,
            "--yes": self.confirmed,
        }
        given = [flag for flag, is_set in flags.items() if is_set]
        return " ".join(["oxide replace", self.node, *given, *more])


def replace_node(pulumi: PulumiCli, request: Request) -> int:
    """Run `oxide replace`, and return its exit code."""
    name, state = request.node, exported(pulumi, "--show-secrets")
    props, wanted = _recorded(pulumi, state, name)
    project = Project.of(props.run, props.cluster_name)
    server = project.by_node({name: props.server_id}).get(name)
    if server is None or server.status == "deleting":
        print(f"{name} has no server. Running an update with a refresh to create one.", flush=True)
        return _create_server(pulumi, request)
    if str(server.id) != props.server_id:
        raise OxideError(f"The new server of {name} has not joined yet. Run `oxide recover`")
    if request.new_server:
        _refuse_sold_out(project, server.location.name, wanted, request)
        # Run a preview before deleting the server. If the update that creates the new server would
        # fail, the node must keep its old server.
        if pulumi.show("preview"):
            raise OxideError(f"The preview has failed, so {name} keeps its server")
    with on_terminal(), props.locked() as talosctl:
        volumes = Replacement(talosctl, props, wanted).check(new_server=request.new_server)
    if not _is_agreed(request, volumes):
        print("Nothing was changed.", file=sys.stderr)
        return 1
    _run(request, props, wanted, volumes)
    if request.new_server:
        return _create_server(pulumi, request)
    print(f"{name} is healthy and in service, with Talos reinstalled on the same server.")
    return 0


def _run(request: Request, props: NodeProps, wanted: WantedNode, volumes: set[str]) -> None:
    with on_terminal(), props.locked() as talosctl:
        replacement = Replacement(talosctl, props, wanted)
        try:
            replacement.run(new_server=request.new_server, may_erase=volumes)
        except UntouchedError:
            raise
        except OxideError as error:
            raise OxideError(f"{error}. To resume, run `{request.command()}`") from None


def _create_server(pulumi: PulumiCli, request: Request) -> int:
    if pulumi.show("up", "--refresh", *["--yes"] * request.confirmed):
        raise OxideError(
            f"The update that creates a server for {request.node} has not finished. To resume, run "
            "`pulumi up --refresh`. If the stack is locked, run `oxide recover` instead"
        )
    return 0


def _refuse_sold_out(project: Project, location: str, wanted: WantedNode, request: Request) -> None:
    if request.ignore_stock:
        return
    if reason := sold_out_reason(project, location, wanted.server_type, wanted.fallback_types):
        keep = replace(request, new_server=False).command()
        raise OxideError(
            f"{reason}, so {request.node} may not get a new server. Nothing was changed. To "
            f"reinstall the node on its current server, run `{keep}`. To allow another server "
            "type, add it to fallbackServerTypes and run `pulumi up`. To try anyway, run "
            f"`{request.command('--ignore-stock')}`"
        )


def _is_agreed(request: Request, volumes: set[str]) -> bool:
    name = request.node
    loss = f"The data of PVC {listed(sorted(volumes))} is on the local disk of {name}"
    if request.confirmed:
        if volumes and not request.erase_local_volumes:
            raise OxideError(
                f"{loss}, and would be lost. Nothing was changed. To erase the data, run "
                f"`{request.command('--erase-local-volumes')}`"
            )
        return True
    what = "deletes its server" if request.new_server else "erases its disk"
    print(f"This drains {name} and {what}. Hetzner volumes keep their data.")
    if volumes:
        print(f"{loss}, and will be lost.")
    print("Type yes to continue: ", end="", flush=True)
    return sys.stdin.readline().strip().lower() == "yes"


def _recorded(
    pulumi: PulumiCli, state: Mapping[str, Any], name: str
) -> tuple[NodeProps, WantedNode]:
    """Return a node's properties and its desired state, as of the last `pulumi up`."""
    nodes, configs = (_by_node(state, kind) for kind in ("Node", "NodeConfig"))
    if name not in nodes and name not in configs:
        raise OxideError(
            f"{name} is not a node of this stack (its nodes: {listed(sorted(nodes), 12) or 'none'}). "
            f"If {name} is an autoscaled node, drain it and delete its server instead"
        )
    if name not in nodes or not configs.get(name, {}).get("inputs", {}).get("image_id"):
        raise OxideError(
            f"The state lacks the settings that are needed to reinstall {name}. Run `pulumi up` "
            "first"
        )
    node = nodes[name]
    run = Run(account=Accounts(pulumi, state).of(node))
    # The inputs hold the current settings, and the outputs the node's last observed state.
    given, reached = (load(NodeProps, unwrapped(node[part])) for part in ("inputs", "outputs"))
    props = replace(
        given,
        run=run,
        skip_nodes=[one for one in given.skip_nodes if one != name],
        private_address=given.private_address or reached.private_address,
        talos_version=reached.talos_version,
        machine_configuration=reached.machine_configuration,
    )
    for identity in identities_of(state):
        if (outputs := identity.get("outputs") or {}).get("cluster_name") == props.cluster_name:
            run.cluster(props.cluster_name).uid = outputs.get("uid")
    wanted = load(NodeConfigProps, unwrapped(configs[name]["inputs"])).wanted
    return replace(props, **_credentials(state, props.cluster_name)), wanted


def _by_node(state: Mapping[str, Any], kind: str) -> dict[str, Any]:
    found = (one for one in resources_of(state) if one["type"] == f"oxide:index:{kind}")
    return {one["inputs"]["node_name"]: one for one in found}


def _credentials(state: Mapping[str, Any], cluster: str) -> dict[str, Any]:
    """Return a cluster's valid kubeconfig and talosconfig from the state.

    `Node` resources do not store them, so they are read from the cluster's other resources.
    """
    found: dict[str, Any] = {}
    for resource in resources_of(state):
        inputs = resource.get("inputs") or {}
        if resource["type"].startswith("oxide:") and inputs.get("cluster_name") == cluster:
            texts = {key: unwrapped(inputs.get(key)) for key in CREDENTIALS}
            found |= {key: text for key, text in texts.items() if text and not has_expired(text)}
    if missing := CREDENTIALS - found.keys():
        raise OxideError(f"The state has no valid {min(missing)}. Run `pulumi up` first")
    return found
