"""Selects a cluster of the stack, and gives the commands all that the state records about it."""

from collections.abc import Mapping
from typing import Any, Final

from oxide_components.cluster.addons.addon_guard import CLOUD_CONTROLLER
from oxide_components.cluster.nodes.recorded_nodes import recorded_nodes
from oxide_components.cluster.rotation.recorded_keyring import current_outputs, keyring_of
from oxide_components.cluster.state.clusters import (
    cluster_name_in,
    form_of,
    outputs_of,
    require_cluster,
    unexported_outputs,
)
from oxide_components.cluster.state.last_update import LastUpdate
from oxide_components.cluster.state.recorded_access import is_private
from oxide_components.cluster.state.records import (
    ApiGateRecord,
    FirewallRecord,
    HelmReleaseRecord,
    IdentityRecord,
    ReleaseDriftRecord,
    RosterRecord,
    RotationPassRecord,
)
from oxide_components.cluster.state.servers import server_ids
from oxide_components.commands.advice import for_stack
from oxide_components.common.facts.nodes import Endpoint, with_access
from oxide_components.errors import Form, OxideError
from oxide_components.settings.argument_messages import with_arguments
from oxide_components.settings.schema.charts import CloudController
from oxide_components.settings.schema.wait_conditions import WaitCondition

from .stack import PulumiCli, accounts_of, initial_state

_NEEDED: Final = ("nodes", "kubeconfig", "talosconfig")


class RecordedCluster:
    """One cluster, also read from the resources, because a failed run keeps the old outputs."""

    def __init__(self, outputs: Mapping[str, Any], pulumi: PulumiCli) -> None:
        self.stack = pulumi.stack
        self.state = initial_state(pulumi)
        """The whole stack, with decrypted secrets."""
        self.outputs = current_outputs(self.state, outputs)
        self.join: Mapping[str, Any] = outputs.get("join") or {}
        self.name = cluster_name_in(self.state, outputs)
        self.own = self.state.of_cluster(self.name)
        """The resources that Oxide's components declare for this cluster."""
        self.has_private_access = is_private(self.state, self.name)
        self.keyring = keyring_of(self.state, outputs)
        """The CAs of the latest rotation, with the old CAs until it ends. None if never rotated."""
        self.identity = self.own.first(IdentityRecord) or IdentityRecord({})
        """Has only defaults in a stack that has only a `WorkerPool`."""
        self._roster = self.own.first(RosterRecord)
        self.accounts = accounts_of(pulumi, self.state)
        self.account = self.accounts.of(self._roster)
        self.server_ids = server_ids(self.state, self.name)
        self.nodes = list(recorded_nodes(self.state, self.name, self.outputs["nodes"]))
        self.last_update = LastUpdate(self.own)

    @property
    def control_planes(self) -> list[Endpoint]:
        """A stack that has only a `WorkerPool` gets its control planes from the pool's `join`."""
        endpoints = [
            Endpoint(
                name=node.name,
                private_address=node.private_address,
                public_address=node.public_address or node.private_address,
            )
            for node in self.nodes
            if node.is_control_plane and node.private_address
        ] or [*roster.control_planes for roster in self.own.of(RosterRecord)]
        return with_access(endpoints, is_private=self.has_private_access)

    @property
    def has_own_control_planes(self) -> bool:
        """False for a stack that has only a `WorkerPool`."""
        return bool(self.own.of(IdentityRecord)) or any(
            node.is_control_plane for node in self.nodes
        )

    @property
    def leaving_nodes(self) -> list[str]:
        """The nodes whose removal has begun."""
        return [node.name for roster in self.own.of(RosterRecord) for node in roster.leaving]

    @property
    def wait_conditions(self) -> list[WaitCondition]:
        """`rollout.waitFor`, from the `Roster`, which a run updates before any node."""
        return list(self._roster.wait_for) if self._roster else []

    @property
    def admin_cidrs(self) -> list[str]:
        """Prefer the firewalls in the state, because a failed run does not update the outputs."""
        if self.has_private_access:
            return []
        cidrs = [*firewall.admin_cidrs for firewall in self.own.of(FirewallRecord)]
        return list(dict.fromkeys(cidrs)) or self.outputs.get("adminCidrs") or []

    @property
    def form(self) -> Form:
        return form_of(self.state, self._roster)

    def advice(self, text: str, selected: str | None = None) -> str:
        """Fit advice to this stack and its program. `selected` is the value of `--cluster`."""
        return for_stack(with_arguments(text, self.form), self.stack, selected)

    @property
    def is_rotating(self) -> bool:
        """Whether a rotation of the CAs has started and is not complete."""
        last = self.own.first(RotationPassRecord)
        return self.keyring is not None and not (
            last and last.is_complete and last.stage == str(self.keyring.stage)
        )

    @property
    def manifests(self) -> list[dict[str, Any]]:
        """The Kubernetes objects that Oxide declares outside its Helm releases."""
        return list(filter(None, (resource.declared_manifest for resource in self.own.resources)))

    @property
    def installed_releases(self) -> set[str]:
        return {release.release_name for release in self.own.of(HelmReleaseRecord)}

    @property
    def enabled_releases(self) -> list[str]:
        """Includes a release that Helm has rejected, which leaves no resource in the state."""
        names = self.installed_releases
        guarded = [*gate.addons for gate in self.own.of(ApiGateRecord)]
        for drift in self.own.of(ReleaseDriftRecord):
            names.update(drift.releases)
            # The cloud controller is installed before `ReleaseDrift` records it.
            if CLOUD_CONTROLLER in guarded:
                names.add(CloudController.chart)
        return sorted(names)


def recorded_cluster(pulumi: PulumiCli, *, partial: bool = False) -> RecordedCluster:
    """Return the selected or only cluster. With `partial`, it need not have credentials yet."""
    state = initial_state(pulumi)
    try:
        return RecordedCluster(outputs_of(state.stack_outputs, pulumi.cluster, _NEEDED), pulumi)
    except OxideError:
        # Fall back to the resources: the first run failed, or the program exports no outputs.
        names = [name for name in state.cluster_names if pulumi.cluster in (None, name)]
        if len(names) == 1 and (outputs := unexported_outputs(state, names[0], partial=partial)):
            return RecordedCluster(outputs, pulumi)
        require_cluster(state)
        raise


def recorded_clusters(pulumi: PulumiCli) -> list[RecordedCluster]:
    """Return all clusters in which the stack has nodes, with or without stack outputs."""
    state = initial_state(pulumi)
    found = (unexported_outputs(state, name) for name in state.cluster_names)
    return [RecordedCluster(outputs, pulumi) for outputs in found if outputs]
