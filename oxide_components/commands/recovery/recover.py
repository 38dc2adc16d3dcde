"""
`oxide recover`: repair the state after a killed `pulumi up`, and import Hetzner objects that are
missing from it.

A killed run leaves the stack locked, and leaves pending create operations in the state. The objects
that it was creating may exist at Hetzner, so a plain `pulumi up` would fail on duplicate names. The
same failure occurs if `pulumi state delete` or a refresh has removed existing objects from the
state.

This command stops orphaned provider plugins, releases the lock, imports the objects that exist,
drops the remaining pending creates, and runs `pulumi refresh` and `pulumi up`.
"""

import contextlib
import sys
from collections.abc import Sequence
from dataclasses import replace

from hcloud import APIException

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import KINDS, SERVER, noun
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.pulumi_errors import PulumiError
from oxide_components.cluster.hetzner.stock import ServerTypesProps, delete_trial_servers
from oxide_components.cluster.state import edits
from oxide_components.cluster.state.accounts import Accounts, token_fix, token_source
from oxide_components.cluster.state.clusters import apis_of
from oxide_components.cluster.state.lost_resources import View
from oxide_components.cluster.state.pending_creates import SAFE_TO_RECREATE, existing_ids
from oxide_components.cluster.state.preview import created_resources
from oxide_components.cluster.state.records import HetznerRecord, PrimaryIpRecord
from oxide_components.cluster.state.resource import RecordedResource
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.cluster.state.state import State
from oxide_components.commands.question import confirms
from oxide_components.commands.state.stack import PulumiCli, accounts_of, exported, import_state
from oxide_components.common.facts.naming import KUBERNETES_OBJECTS
from oxide_components.common.process.orphans import end_orphans
from oxide_components.common.process.progress import comes_true
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError

from .applications import provider_errors, update_during_outage
from .leftovers import remove_leftovers
from .lost_volumes import reconnect_commands

RESTART_TIMEOUT = 600.0
"""
Seconds to wait for the Kubernetes API after a killed run. The run may have restarted a control
plane, which then also has to pull images.
"""

API_TIMEOUT = 20.0
"""
Seconds to wait for the Kubernetes API if the state has no pending operations, which means that no
run was killed during a change.
"""

_HCLOUD_PREFIX = "hcloud:index/"


def unrecorded_warnings(view: View) -> list[str]:
    """Return a warning for each object that has the cluster's label but is not in the state.

    Such objects are never changed, because another stack may own them.
    """
    return [
        f"{label} {resource.name} (id {id_}) has this cluster's label but is not in the stack's "
        "state. It may belong to a worker pool in another Pulumi "
        f"program{' (check `kubectl get nodes`)' if type_token == SERVER else ''}; "
        f"if nothing needs it: hcloud {label} delete {id_}"
        for (type_token, id_), resource in view.unrecorded.items()
        if (label := noun(KINDS[type_token]))
    ]


def recover(pulumi: PulumiCli, *, confirmed: bool) -> int:
    """Unlock the stack, repair its state, then refresh and update it. Return the exit code."""
    if not confirmed and not _agreed(pulumi.stack_name()):
        return 1
    _refuse_other_projects(pulumi)
    for orphan in end_orphans():
        print(f"stopped {orphan}: its pulumi process has exited", flush=True)
    # `pulumi cancel` fails if there is no lock, which is fine.
    with contextlib.suppress(OxideError):
        pulumi.read("cancel", "--yes")
    # Export the state with secrets in plain text, to read the tokens and the kubeconfig.
    state = exported(pulumi, "--show-secrets")
    remove_leftovers(state)
    accounts = accounts_of(pulumi, state)
    begun: dict[str, str] = {}
    current = accounts.with_current_tokens()
    for account in accounts.of_clusters:
        begun |= _begun(state, accounts, account)
        current = _with_addresses(current, accounts, account)
    if begun or current.export != state.export:
        state = edits.taken_over(current, begun)
        import_state(pulumi, state)
    _find_lost(pulumi, accounts, state)
    code = refresh_and_update(pulumi, state, confirmed=confirmed)
    # The refresh and the update have left temporary kubeconfig files too.
    remove_leftovers(state, quietly=True)
    if code == 0:
        state = exported(pulumi, "--show-secrets")
        accounts = accounts_of(pulumi, state)
        for account in accounts.of_clusters:
            for line in unrecorded_warnings(accounts.view(account, state)):
                print(f"warning: {line}", file=sys.stderr)
    return code


def refresh_and_update(pulumi: PulumiCli, state: State, *, confirmed: bool) -> int:
    """Refresh what can be reached, then update the stack. Return the exit code."""
    is_reachable = wait_for_api(state)
    left_out = [] if is_reachable else ["--exclude", KUBERNETES_OBJECTS]
    if is_reachable and (commands := reconnect_commands(pulumi, state)):
        print(
            "Kubernetes objects are not refreshed, because lost PVCs would get empty volumes, or "
            f"lost Services new IP addresses. Afterwards, run {' and '.join(commands)}, and do "
            "what it lists",
            flush=True,
        )
        # The gate's refresh would record the restore as finished.
        left_out = ["--exclude", KUBERNETES_OBJECTS, "--exclude", f"**{ResourceType.API_GATE}::*"]
    yes = ["--yes"] if confirmed else []
    no_preview = ["--skip-preview"] if confirmed else []
    if code := pulumi.show("refresh", *yes, *no_preview, "--clear-pending-creates", *left_out):
        return code
    if not is_reachable:
        return update_during_outage(pulumi, confirmed=confirmed)
    # Never skip the preview of this update. It rejects unsafe changes, such as adding control
    # planes while etcd has no quorum.
    return pulumi.show("up", *yes)


def _refuse_other_projects(pulumi: PulumiCli) -> None:
    """
    Raise OxideError if a Hetzner token seems to belong to a different project than the stack's
    resources. A refresh with that token would find none of them, and remove them all from the
    state.
    """
    state = exported(pulumi, "--show-secrets")
    accounts = accounts_of(pulumi, state)
    for account in accounts.by_provider:
        if accounts.view(account, state).is_elsewhere:
            raise OxideError(
                "None of the objects in the stack's state were found at Hetzner, so "
                f"{token_source(account)} probably belongs to a different project. Nothing was "
                f"changed. Set {token_fix(account)}. Then run this command again. If the token was "
                "already correct, the objects have been deleted. In that case, run "
                "`pulumi refresh` to remove them from the state"
            )


def _begun(state: State, accounts: Accounts, account: Account) -> dict[str, str]:
    """
    Find the Hetzner objects that a killed run created but did not save in the state. Return their
    IDs by URN.
    """
    recorded = [(resource.type, resource.id) for resource in state.resources]
    pending = accounts.resources_in(account, state.pending_creates)
    for resource in pending:
        if resource.type == ResourceType.SERVER_TYPES:
            # `ServerTypes` creates temporary servers to test which server types are available.
            # Delete them now: they are not in the state, and if the user has since removed the
            # pool, no later run would delete them.
            props = replace(resource.props(ServerTypesProps), run=Run(account=account))
            delete_trial_servers(props)
    ids = existing_ids(pending, api.client(account), recorded)
    for creation in pending:
        id_ = ids.get(creation.urn)
        again = "can be created again" if creation.type in SAFE_TO_RECREATE else "does not exist"
        outcome = f"exists as {id_}: imported" if id_ else f"{again}: removed from the state"
        _tell(creation.urn, outcome)
    return ids


def record_addresses(pulumi: PulumiCli) -> None:
    """Save the control planes' current public IPs in the state, if they have changed."""
    current = state = exported(pulumi, "--show-secrets")
    accounts = accounts_of(pulumi, state)
    with api.explained("the control planes' IP addresses"):
        for account in accounts.of_clusters:
            current = _with_addresses(current, accounts, account)
    if current.export != state.export:
        import_state(pulumi, current)


def _with_addresses(state: State, accounts: Accounts, account: Account) -> State:
    """Return a copy of the state with the control planes' current public IPs from Hetzner."""
    view = accounts.view(account, state)
    current = edits.with_addresses(state, view.moved_addresses())
    for address in current.of(PrimaryIpRecord):
        if not address.id or accounts.of(address) != account:
            continue
        public_net = view.public_net_for(address)
        if public_net and (id_ := str(public_net.primary_ipv4.id)) != address.id:
            _tell(address.urn, f"is {public_net.ipv4.ip} at Hetzner now: imported")
            with contextlib.suppress(APIException):
                # If the old primary IP still exists, rename it so that its name can be reused.
                # At the end, `recover` warns that this IP is not in the state.
                left = api.client(account).primary_ips.get_by_id(int(address.id))
                left.update(name=f"{left.name}-{address.id}")
            current = edits.with_new_id(current, address, id_)
    return current


def _find_lost(pulumi: PulumiCli, accounts: Accounts, state: State) -> None:
    """
    Import the Hetzner objects that the program declares and that exist at Hetzner, but that are
    missing from the state.
    """
    is_over = False
    while not is_over:
        unmade, is_all = _unmade(pulumi)
        wanted = [resource for resource in unmade if edits.is_clear(resource)]
        if not wanted:
            return
        lost_ids: dict[str, str] = {}
        warnings: list[str] = []
        for account in accounts.of_clusters:
            planned = accounts.resources_in(account, wanted)
            view = accounts.view(account, state)
            lost_ids |= view.lost(planned)
            warnings += _taken_names(view, planned)
        if not lost_ids:
            for line in warnings:
                print(f"warning: {line}", file=sys.stderr)
            return
        for urn, id_ in lost_ids.items():
            _tell(urn, f"exists as {id_}: imported")
        state = edits.with_lost(state, wanted, lost_ids)
        import_state(pulumi, state)
        # Repeat if needed: servers and sub-resources can be matched only once their parents are in
        # the state.
        is_over = is_all and len(lost_ids) == len(unmade)


def _taken_names(view: View, planned: Sequence[RecordedResource]) -> list[str]:
    """
    Return a warning for each Hetzner object that is not in the state but has the name of a resource
    that Pulumi plans to create. That create would fail with Hetzner's `uniqueness_error`.
    """
    wanted = {(creation.type, creation.read_as(HetznerRecord).hetzner_name) for creation in planned}
    return [
        f"{label} {resource.name} (id {id_}) has a name that this program needs. It was not "
        "imported, because it may not belong to this cluster. If another cluster owns it, use a different "
        f"clusterName; if nothing owns it: hcloud {label} delete {id_}"
        for (type_token, id_), resource in view.unrecorded.items()
        if (type_token, resource.name) in wanted and (label := noun(KINDS[type_token]))
    ]


def _tell(urn: str, fate: str) -> None:
    print(f"{urn.rsplit('::', 1)[-1]} {fate}", flush=True)


def _unmade(pulumi: PulumiCli) -> tuple[list[RecordedResource], bool]:
    """
    Run a preview, and return the Hetzner resources that an update would create.

    The second value is false if the preview failed, in which case the list may be incomplete.
    """
    is_all = True
    try:
        # Target only Hetzner resources. Oxide's own resources could fail the preview, for example
        # by rejecting new control planes.
        targets = ["--target", f"**{_HCLOUD_PREFIX}**", "--target", f"**{ResourceType.DELETION}::*"]
        text = pulumi.read("preview", "--json", *targets)
    except PulumiError as error:
        text = error.output
        is_all = False
    try:
        created = created_resources(text)
    except ValueError, KeyError:
        # The output has no steps: there is nothing to create, or the program failed early. If it
        # failed, the `pulumi up` at the end of the recovery reports the error.
        return [], is_all
    at_hetzner = (resource for resource in created if resource.type.startswith(_HCLOUD_PREFIX))
    return [*map(edits.recordable, at_hetzner)], is_all


def wait_for_api(state: State) -> bool:
    """
    Wait for each cluster's Kubernetes API, and return whether Kubernetes objects can be refreshed.

    They can be refreshed only if the API servers of all control planes are ready. Pulumi's
    Kubernetes provider connects to just one API server, and fails if that one is down.
    """
    seconds = RESTART_TIMEOUT if state.pending else API_TIMEOUT
    reasons = [*_wait_for_one(kubernetes, seconds) for _, kubernetes in apis_of(state)]
    # A provider of the program can also use the load balancer or a DNS name.
    reasons = reasons or provider_errors(state)
    if reasons:
        print(
            "Helm releases and Kubernetes objects are not refreshed, because "
            f"the Kubernetes API is not ready at {'; '.join(reasons)}",
            flush=True,
        )
    return not reasons


def _wait_for_one(kubernetes: KubernetesApi, seconds: float) -> list[str]:
    """Wait until at least one API server is ready, and return the errors of the others."""
    reasons: list[str] = []

    def serves() -> bool:
        answers = ((server, kubernetes.not_ready_reason(server)) for server in kubernetes.servers)
        reasons[:] = [f"{server}: {why}" for server, why in answers if why]
        return len(reasons) < len(kubernetes.servers)

    if not serves():
        print(f"waiting up to {seconds:.0f} s for the Kubernetes API at {reasons[0]}", flush=True)
        comes_true(serves, seconds, interval=2)
    return reasons


def _agreed(stack: str) -> bool:
    question = (
        f"This breaks the lock of the stack {stack}. Make sure that no `pulumi` command is "
        "running on it, then type yes: "
    )
    return confirms(question)
