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
import json
import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from hcloud import APIException
from pulumi.runtime.rpc import UNKNOWN

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import KINDS, PRIMARY_IP, SERVER, noun
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.pulumi_errors import PulumiError
from oxide_components.cluster.hetzner.stock import ServerTypesProps, delete_trial_servers
from oxide_components.cluster.state.lost_resources import View
from oxide_components.cluster.state.pending_creates import (
    SAFE_TO_RECREATE,
    PendingCreate,
    existing_ids,
    pending_resources,
)
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.commands.state.accounts import Accounts, token_fix, token_source
from oxide_components.commands.state.deployment import apis_of, resources_of
from oxide_components.commands.state.stack import PulumiCli, exported
from oxide_components.common.facts.naming import KUBERNETES_OBJECTS
from oxide_components.common.process.orphans import end_orphans
from oxide_components.common.process.progress import comes_true
from oxide_components.engine.properties import load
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

_NEVER_RETURNED = frozenset({"userData", "sshKeys"})
"""
The server inputs that the Hetzner API never returns. They are left out of an imported server,
because they would cause a diff that replaces it.
"""

_IPV4 = re.compile(r"(?<!\d)\d+(?:\.\d+){3}")

_SECRET = "[secret]"
"""The placeholder that a preview prints instead of a secret."""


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
    # `pulumi stack import` encrypts them again.
    deployment = exported(pulumi, "--show-secrets")
    remove_leftovers(deployment)
    accounts = Accounts(pulumi, deployment)
    is_renewed = accounts.renew_tokens()
    begun: dict[str, str] = {}
    current = deployment
    for account in accounts.of_clusters:
        begun |= _begun(deployment, accounts, account)
        current = _with_addresses(current, accounts, account)
    if is_renewed or begun or current != deployment:
        deployment = taken_over(current, begun)
        pulumi.write(json.dumps(deployment), "stack", "import")
    _find_lost(pulumi, accounts, deployment)
    code = refresh_and_update(pulumi, deployment, confirmed=confirmed)
    # The refresh and the update have left temporary kubeconfig files too.
    remove_leftovers(deployment, quietly=True)
    if code == 0:
        deployment = exported(pulumi, "--show-secrets")
        accounts = Accounts(pulumi, deployment)
        for account in accounts.of_clusters:
            for line in unrecorded_warnings(accounts.view(account, deployment)):
                print(f"warning: {line}", file=sys.stderr)
    return code


def refresh_and_update(pulumi: PulumiCli, deployment: Mapping[str, Any], *, confirmed: bool) -> int:
    """Refresh what can be reached, then update the stack. Return the exit code."""
    is_reachable = wait_for_api(deployment)
    left_out = [] if is_reachable else ["--exclude", KUBERNETES_OBJECTS]
    if is_reachable and (commands := reconnect_commands(pulumi, deployment)):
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
    deployment = exported(pulumi, "--show-secrets")
    accounts = Accounts(pulumi, deployment)
    for account in accounts.by_provider:
        if accounts.view(account, deployment).is_elsewhere:
            raise OxideError(
                "None of the objects in the stack's state were found at Hetzner, so "
                f"{token_source(account)} probably belongs to a different project. Nothing was "
                f"changed. Set {token_fix(account)}. Then run this command again. If the token was "
                "already correct, the objects have been deleted. In that case, run "
                "`pulumi refresh` to remove them from the state"
            )


def _begun(deployment: Mapping[str, Any], accounts: Accounts, account: Account) -> dict[str, str]:
    """
    Find the Hetzner objects that a killed run created but did not save in the state. Return their
    IDs by URN.
    """
    recorded = [
        (resource["type"], str(resource.get("id"))) for resource in resources_of(deployment)
    ]
    resources = accounts.resources_in(account, pending_resources(deployment))
    for resource in resources:
        if resource["type"] == ResourceType.SERVER_TYPES:
            # `ServerTypes` creates temporary servers to test which server types are available.
            # Delete them now: they are not in the state, and if the user has since removed the
            # pool, no later run would delete them.
            props = load(ServerTypesProps, {**resource["inputs"], "run": Run(account=account)})
            delete_trial_servers(props)
    pending = [PendingCreate.of(resource) for resource in resources]
    ids = existing_ids(pending, api.client(account), recorded)
    for creation in pending:
        id_ = ids.get(creation.urn)
        again = "can be created again" if creation.type in SAFE_TO_RECREATE else "does not exist"
        outcome = f"exists as {id_}: imported" if id_ else f"{again}: removed from the state"
        _tell(creation.urn, outcome)
    return ids


def record_addresses(pulumi: PulumiCli) -> None:
    """Save the control planes' current public IPs in the state, if they have changed."""
    current = deployment = exported(pulumi, "--show-secrets")
    accounts = Accounts(pulumi, deployment)
    with api.explained("the control planes' IP addresses"):
        for account in accounts.of_clusters:
            current = _with_addresses(current, accounts, account)
    if current != deployment:
        pulumi.write(json.dumps(current), "stack", "import")


def _with_addresses(
    deployment: Mapping[str, Any], accounts: Accounts, account: Account
) -> dict[str, Any]:
    """Return a copy of the state with the control planes' current public IPs from Hetzner."""
    text = json.dumps(deployment)
    view = accounts.view(account, deployment)
    if moved := view.moved_addresses():
        # Replace the old IPs throughout the state. They also occur in the kubeconfig and
        # talosconfig, which the refresh uses.
        text = _IPV4.sub(lambda match: moved.get(match[0], match[0]), text)
    current: dict[str, Any] = json.loads(text)
    for resource in resources_of(current):
        if (
            resource["type"] == PRIMARY_IP
            and resource.get("id")
            and accounts.of(resource) == account
        ):
            before = str(resource["id"])
            public_net = view.public_net_for(resource["inputs"])
            if public_net and str(public_net.primary_ipv4.id) != before:
                _tell(resource["urn"], f"is {public_net.ipv4.ip} at Hetzner now: imported")
                with contextlib.suppress(APIException):
                    # If the old primary IP still exists, rename it so that its name can be reused.
                    # At the end, `recover` warns that this IP is not in the state.
                    left = api.client(account).primary_ips.get_by_id(int(before))
                    left.update(name=f"{left.name}-{before}")
                # Keep the other outputs: an update without a refresh reads the address there.
                id_ = resource["id"] = str(public_net.primary_ipv4.id)
                resource["outputs"] = {**(resource.get("outputs") or resource["inputs"]), "id": id_}
    return current


def _find_lost(pulumi: PulumiCli, accounts: Accounts, deployment: Mapping[str, Any]) -> None:
    """
    Import the Hetzner objects that the program declares and that exist at Hetzner, but that are
    missing from the state.
    """
    is_over = False
    while not is_over:
        unmade, is_all = _unmade(pulumi)
        wanted = [resource for resource in unmade if _is_clear(resource)]
        if not wanted:
            return
        lost_ids: dict[str, str] = {}
        warnings: list[str] = []
        for account in accounts.of_clusters:
            planned = [
                PendingCreate.of(resource) for resource in accounts.resources_in(account, wanted)
            ]
            view = accounts.view(account, deployment)
            lost_ids |= view.lost(planned)
            warnings += _taken_names(view, planned)
        if not lost_ids:
            for line in warnings:
                print(f"warning: {line}", file=sys.stderr)
            return
        for urn, id_ in lost_ids.items():
            _tell(urn, f"exists as {id_}: imported")
        deployment = with_lost(deployment, wanted, lost_ids)
        pulumi.write(json.dumps(deployment), "stack", "import")
        # Repeat if needed: servers and sub-resources can be matched only once their parents are in
        # the state.
        is_over = is_all and len(lost_ids) == len(unmade)


def _taken_names(view: View, planned: Sequence[PendingCreate]) -> list[str]:
    """
    Return a warning for each Hetzner object that is not in the state but has the name of a resource
    that Pulumi plans to create. That create would fail with Hetzner's `uniqueness_error`.
    """
    wanted = {(creation.type, creation.inputs.get("name")) for creation in planned}
    return [
        f"{label} {resource.name} (id {id_}) has a name that this program needs. It was not "
        "imported, because it may not belong to this cluster. If another cluster owns it, use a different "
        f"clusterName; if nothing owns it: hcloud {label} delete {id_}"
        for (type_token, id_), resource in view.unrecorded.items()
        if (type_token, resource.name) in wanted and (label := noun(KINDS[type_token]))
    ]


def _tell(urn: str, fate: str) -> None:
    print(f"{urn.rsplit('::', 1)[-1]} {fate}", flush=True)


def _unmade(pulumi: PulumiCli) -> tuple[list[dict[str, Any]], bool]:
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
        steps = json.loads(text)["steps"]
    except ValueError, KeyError:
        # The output has no steps: there is nothing to create, or the program failed early. If it
        # failed, the `pulumi up` at the end of the recovery reports the error.
        return [], is_all
    created = [_recordable(step["newState"]) for step in steps if step["op"] == "create"]
    return [resource for resource in created if resource["type"].startswith(_HCLOUD_PREFIX)], is_all


def _is_clear(resource: Mapping[str, Any]) -> bool:
    """Return whether the preview shows all of a resource's inputs, with none unknown or secret."""
    inputs = json.dumps(resource["inputs"])
    return UNKNOWN not in inputs and _SECRET not in inputs


def _recordable(resource: Mapping[str, Any]) -> dict[str, Any]:
    """
    Prepare a resource from the preview for import into the state.

    Return a copy without the inputs that Hetzner never returns, and without labels whose values are
    unknown. An unknown server image is replaced with a placeholder.
    """
    inputs = {k: v for k, v in (resource.get("inputs") or {}).items() if k not in _NEVER_RETURNED}
    if resource["type"] == SERVER and inputs.get("image") in (None, UNKNOWN):
        # Set a placeholder, which the refresh replaces with the real image. A refresh updates only
        # inputs that are present, and without an `image` input Pulumi would replace the server.
        inputs["image"] = "0"
    if isinstance(labels := inputs.get("labels"), dict):
        inputs["labels"] = {
            key: value for key, value in labels.items() if value not in (None, UNKNOWN)
        }
    return {**resource, "inputs": inputs}


def taken_over(deployment: Mapping[str, Any], ids: Mapping[str, str]) -> dict[str, Any]:
    """
    Return a copy of the state in which the pending create operations in `ids` have become
    ordinary resources.

    `ids` maps their URNs to the IDs of the objects at Hetzner. A later refresh fills in their
    outputs.
    """
    inner = deployment["deployment"]
    created = {}
    pending = []
    for operation in inner.get("pending_operations") or []:
        resource = operation["resource"]
        if operation.get("type") == "creating" and resource["urn"] in ids:
            created[resource["urn"]] = _with_id(resource, ids[resource["urn"]])
        else:
            pending.append(operation)
    # If the new resource replaces an old one, put it at the old one's position. In the state, a
    # resource must be listed before the resources that depend on it.
    resources = [
        created.pop(recorded["urn"], recorded) if recorded.get("pendingReplacement") else recorded
        for recorded in resources_of(deployment)
    ]
    inner = {**inner, "resources": [*resources, *created.values()], "pending_operations": pending}
    return {**deployment, "deployment": inner}


def _with_id(resource: Mapping[str, Any], id_: str) -> dict[str, Any]:
    """
    Return a copy of a resource's state entry with its ID set to `id_`. The ID is also added to the
    outputs, where the hcloud provider expects it.
    """
    inputs = {k: v for k, v in resource["inputs"].items() if k not in _NEVER_RETURNED}
    return {**resource, "id": id_, "inputs": inputs, "outputs": {**inputs, "id": id_}}


def with_lost(
    deployment: Mapping[str, Any], wanted: Iterable[Mapping[str, Any]], ids: Mapping[str, str]
) -> dict[str, Any]:
    """
    Return a copy of the state with existing Hetzner objects added as resources.

    `wanted` holds the resources that a preview plans to create. Only those in `ids`, which maps
    URNs to Hetzner IDs, are added.
    """
    resources = list(resources_of(deployment))
    known = {resource["urn"] for resource in resources}
    for resource in wanted:
        if resource["urn"] in ids:
            # Keep the parent and the dependencies only if they are in the state. The next update
            # records the missing references.
            parent = {"parent": resource["parent"]} if resource.get("parent") in known else {}
            depends = [urn for urn in resource.get("dependencies") or () if urn in known]
            kept = {key: resource[key] for key in ("urn", "custom", "type", "provider", "inputs")}
            adopted = _with_id({**kept, **parent, "dependencies": depends}, ids[resource["urn"]])
            resources.append(adopted)
            known.add(resource["urn"])
    return {**deployment, "deployment": {**deployment["deployment"], "resources": resources}}


def wait_for_api(deployment: Mapping[str, Any]) -> bool:
    """
    Wait for each cluster's Kubernetes API, and return whether Kubernetes objects can be refreshed.

    They can be refreshed only if the API servers of all control planes are ready. Pulumi's
    Kubernetes provider connects to just one API server, and fails if that one is down.
    """
    was_killed = bool(deployment.get("deployment", {}).get("pending_operations"))
    seconds = RESTART_TIMEOUT if was_killed else API_TIMEOUT
    reasons = [
        why for _, kubernetes in apis_of(deployment) for why in _wait_for_one(kubernetes, seconds)
    ]
    # A provider of the program can also use the load balancer or a DNS name.
    reasons = reasons or provider_errors(deployment)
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
    print(
        f"This breaks the lock of the stack {stack}. Make sure that no `pulumi` command is "
        "running on it, then type yes: ",
        end="",
        flush=True,
    )
    return sys.stdin.readline().strip().lower() == "yes"
