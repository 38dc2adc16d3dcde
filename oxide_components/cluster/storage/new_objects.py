"""Finds the old volumes of the PVCs that an update creates, which would get empty ones instead."""

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final

from pulumi.runtime.rpc import UNKNOWN

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.kinds import PostgresCluster
from oxide_components.clients.kubernetes.volumes import PersistentVolumeClaim
from oxide_components.clients.kubernetes.workloads import StatefulSet
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.bootstrap.fail_over import first_ready
from oxide_components.cluster.state.resource_types import (
    CLAIM_TYPE,
    NAMESPACE_TYPE,
    RELEASE_TYPE,
    STATEFUL_SET_TYPE,
)
from oxide_components.common.grouping import grouped
from oxide_components.engine.properties import is_known
from oxide_components.errors import listed, utc_time

from .comparison import Comparison, gate_comparison
from .labels import GENERATED_SUFFIX
from .volumes import ClusterVolume, VolumeState, cluster_volumes

type OldVolumes = Mapping[str, Sequence[ClusterVolume]]
"""The volumes that a new PVC of the same name would not get, by its `namespace/name`."""

_POSTGRES: Final = "kubernetes:postgresql.cnpg.io/v1:Cluster"
_HELM: Final = (RELEASE_TYPE, "kubernetes:helm.sh/v4:Chart")

_PAGE: Final = "docs/storage.md#getting-the-volume-back"

_CERTAIN: Final = (
    "{resource} gets an empty volume, although the data of the earlier PVC {claim} is still on "
    "{volumes}. To give it back{when}, run {commands}. That also works once the new PVC exists ({page})"
)
_POSSIBLE: Final = (
    "If {resource} creates PVC {claim} again, that gets an empty volume, although its data is still "
    "on {volumes}. To give it back, run {commands}. That also works once the new PVC exists ({page})"
)
_SEVERAL: Final = (
    "If {resource} creates one of the PVCs {claims} again, that gets an empty volume, although "
    "its data is still on an old one. `oxide volumes{flags}` lists their IDs. To give one back, run "
    "`oxide reconnect ID{flags}` ({page})"
)
_GENERATED: Final = (
    "{resource} gets a new generated name and an empty volume, although the data of PVC {claim} is "
    "still on {volumes}. To give it back{when}, set `metadata.name` to `{name}` in your program, and run "
    "{commands} ({page})"
)
_INITIALIZED: Final = (
    "{resource} starts with an empty database, although the data of the earlier PVC {claim} is still "
    "on {volumes}. CloudNativePG initializes it even on that volume, so restore the database from "
    "its backup ({page})"
)


class NewObject:
    """A Kubernetes resource that the run creates or, with `old_inputs`, updates."""

    def __init__(
        self,
        type_token: str,
        name: str,
        inputs: Mapping[str, Any],
        old_inputs: Mapping[str, Any] | None = None,
        *,
        is_replacement: bool = False,
    ) -> None:
        self.name = name
        """The name in Pulumi."""
        self._type = type_token
        self._inputs = inputs
        self._old_inputs = old_inputs
        self._is_replacement = is_replacement

    @property
    def is_generated(self) -> bool:
        """Whether it gets another name than its predecessor had."""
        return self._old_inputs is None and "pulumi.com/autonamed" in self._object.annotations

    @cached_property
    def claim_pattern(self) -> re.Pattern[str] | None:
        """Matches the `namespace/name` of the PVCs that it had. Group 1 is its old name."""
        if self._type not in (CLAIM_TYPE, STATEFUL_SET_TYPE, NAMESPACE_TYPE):
            return None
        if self._type == CLAIM_TYPE:
            return re.compile(f"{self._namespace_pattern}/({self._name_pattern})")
        if self._type == NAMESPACE_TYPE:
            return re.compile(f"({self._name_pattern})/.+") if self.is_generated else None
        templates = self._object.claim_templates
        stems = "|".join(re.escape(str(template.name)) for template in templates)
        pattern = rf"{self._namespace_pattern}/(?:{stems})-({self._name_pattern})-\d+"
        return re.compile(pattern) if stems else None

    @cached_property
    def new_claims(self) -> re.Pattern[str] | None:
        """Like `claim_pattern`, for the PVCs that this run may add."""
        if self._type in _HELM:
            return self._helm_pattern
        if self._type == STATEFUL_SET_TYPE:
            return self.claim_pattern if self._new_ordinals else None
        if self._old_inputs is not None or self._brings_data:
            return None
        if self._type == _POSTGRES:
            return re.compile(rf"{self._namespace_pattern}/({self._name_pattern})-\d+(?:-wal)?")
        return self.claim_pattern

    def warnings(self, old: OldVolumes, flags: str) -> Iterator[str]:
        """`flags` select the stack and the cluster in a command."""
        resource = f"{self._type.rpartition(':')[2]} {self.name}"
        missed = [*self._missed(old)]
        if self._type in _HELM and len(missed) > 1:
            claims = listed([match[0] for match, _ in missed], 3, " and ")
            yield _SEVERAL.format(resource=resource, claims=claims, flags=flags, page=_PAGE)
            return
        for match, volumes in missed:
            yield self._template.format(
                resource=resource,
                claim=match[0],
                name=match[1],
                when=" after the update" if any(map(_is_in_use, volumes)) else "",
                volumes=" and ".join(map(_described, volumes)),
                commands=" or ".join(f"`{entry.command}{flags}`" for entry in volumes),
                page=_PAGE,
            )

    def _missed(self, old: OldVolumes) -> Iterator[tuple[re.Match[str], list[ClusterVolume]]]:
        # A StatefulSet that is replaced under the same name finds its PVCs again.
        ends_claims = self._is_replacement and (self._type == CLAIM_TYPE or self.is_generated)
        for claim, volumes in old.items():
            match = self.new_claims.fullmatch(claim) if self.new_claims else None
            if match is None or not self._adds_replica_of(claim):
                continue
            if missed := [entry for entry in volumes if ends_claims or not _is_in_use(entry)]:
                yield match, missed

    @property
    def _brings_data(self) -> bool:
        if self._type == _POSTGRES:
            return PostgresCluster(self._inputs).is_recovered
        return self._type == CLAIM_TYPE and PersistentVolumeClaim(self._inputs).names_its_data

    @property
    def _template(self) -> str:
        if self._type in _HELM:
            return _POSSIBLE
        if self._type == _POSTGRES:
            return _INITIALIZED
        return _GENERATED if self.is_generated else _CERTAIN

    @property
    def _helm_pattern(self) -> re.Pattern[str]:
        """No hook sees the objects of a chart. Of a `Chart`, it does not even see the inputs."""
        namespace = re.escape(str(self._inputs.get("namespace") or "default"))
        if self._inputs and self._old_inputs is None:
            return re.compile(f"{namespace}/(.+)")
        # Upgrades are frequent, so they name only the PVCs that look like the release's.
        name = re.escape(str(self._inputs.get("name") or self.name))
        return re.compile(f"{namespace if self._inputs else '.+'}/(?:.+-)?({name})(?:-.+)?")

    def _adds_replica_of(self, claim: str) -> bool:
        return (
            self._type != STATEFUL_SET_TYPE or int(claim.rpartition("-")[2]) in self._new_ordinals
        )

    @cached_property
    def _new_ordinals(self) -> set[int]:
        before = _ordinals(self._old_inputs) if self._old_inputs is not None else ()
        return {*_ordinals(self._inputs)}.difference(before)

    @cached_property
    def _object(self) -> StatefulSet:
        """Of any other kind, only the metadata is read."""
        return StatefulSet(_without_unknowns(self._inputs))

    @property
    def _namespace_pattern(self) -> str:
        return re.escape(str(self._object.namespace or "default"))

    @property
    def _name_pattern(self) -> str:
        if self.is_generated:
            return re.escape(self.name) + GENERATED_SUFFIX
        return re.escape(str(self._object.name))


def look_up_old_volumes(gate: ApiGateProps) -> OldVolumes:
    """Return none while the API is down, because no PVC can be created then."""
    api = KubernetesApi(gate.kubeconfig, QUICK_API_TIMEOUT)
    return old_volumes(gate_comparison(gate, api)) if first_ready(api, api.servers) else {}


def old_volumes(comparison: Comparison) -> OldVolumes:
    volumes = [entry for entry in cluster_volumes(comparison) if entry.is_for_claim and entry.claim]
    reserved = {entry.claim for entry in volumes if entry.is_reserved}
    waiting = (entry for entry in volumes if entry.claim not in reserved and _is_waiting(entry))
    return grouped(waiting, lambda entry: entry.claim or "")


def _is_waiting(entry: ClusterVolume) -> bool:
    """A volume in use counts too, because a replacement of its PVC releases it."""
    if entry.other_pv or entry.has_other_use or not all(pv.is_retained for pv in entry.pvs):
        return False
    return entry.binding in (VolumeState.RELEASED, VolumeState.WITHOUT_PV, VolumeState.BOUND)


def _is_in_use(entry: ClusterVolume) -> bool:
    return bool(entry.live_claim and entry.live_claim.volume_name)


def _described(entry: ClusterVolume) -> str:
    return f"volume {entry.id} from {utc_time(entry.volume.created)}"


def _ordinals(inputs: Mapping[str, Any]) -> range:
    """Assume only the first replica if their number is not known yet."""
    stateful_set = StatefulSet(inputs)
    # A hook gets numbers as floats.
    first, count = (
        int(number) if isinstance(number, int | float) else default
        for number, default in ((stateful_set.first_ordinal, 0), (stateful_set.desired, 1))
    )
    return range(first, first + count)


def _without_unknowns(value: Any) -> Any:
    """Replace what a preview does not know with a text, which matches no name."""
    if isinstance(value, Mapping):
        return {key: _without_unknowns(entry) for key, entry in value.items()}
    if isinstance(value, list):
        return [*map(_without_unknowns, value)]
    return value if is_known(value) else UNKNOWN
