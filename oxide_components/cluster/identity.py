"""The cluster's identity: what cannot change during its lifetime, and the versions that it has. Every preview guards it."""

import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import field, fields, replace
from datetime import UTC, date, datetime
from typing import Any, Final, NotRequired

import pulumi

from oxide_components.addons.gateway_api import unavailable_reason
from oxide_components.engine.component import unknown_if_skipped
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_info, log_warning
from oxide_components.engine.properties import load, record
from oxide_components.engine.resource import Resource
from oxide_components.facts.addressing import Ranges
from oxide_components.facts.versions import (
    DEFAULT_CILIUM_VERSION,
    DEFAULT_KUBERNETES_VERSION,
    DEFAULT_TALOS_VERSION,
    contract_of,
    gateway_api_of,
    parse,
    parse_contract,
    parse_talos,
)
from oxide_components.hetzner.conflicts import conflicts
from oxide_components.hetzner.image_builder import remove_snapshots
from oxide_components.hetzner.project import Project
from oxide_components.hetzner.ssh_key import remove_ssh_key
from oxide_components.settings.checks.upgrade_steps import deadline, newer_versions
from oxide_components.settings.checks.version_skew import UNTESTED, skew_problems
from oxide_components.talos.config_validation import (
    ValidatedProps,
    config_refusals,
    with_validation_state,
)
from oxide_components.talos.talosctl import client_problem

from .admin_address import closed_firewall_warning, detect_admin_cidrs
from .taken_names import other_stack_warning, taken_refusal

_SETTING: Final = "setting"


def _fixed(setting: str, **options: Any) -> Any:
    """A property that never changes, and the setting from which it comes."""
    return field(metadata={_SETTING: setting}, **options)


class ClusterIdentityArgs(Ranges):
    """What a cluster is born with. All values are plain: the preview compares them."""

    cluster_name: str
    """Name of the cluster."""
    network_cidr: str
    """Range of the Hetzner network."""
    network_zone: str
    """Hetzner network zone of all nodes."""
    routing_mode: NotRequired[str]
    """How pods' packets get from node to node: tunnel or native. Default: tunnel."""
    access: NotRequired[str]
    """public or private: whether control planes have public addresses. Default: public."""
    worker_access: NotRequired[str]
    """public or private: whether workers have public addresses. Default: public."""
    network_id: NotRequired[int]
    """Id of an existing network that the cluster lives in. Default: 0, a network of its own."""
    talos_version: NotRequired[str]
    """Talos version of the nodes. Default: the version in the state, or Oxide's default."""
    kubernetes_version: NotRequired[str]
    """Kubernetes version. Default: the version in the state, or Oxide's default."""
    cilium_version: NotRequired[str]
    """Cilium version. Default: the version in the state, or Oxide's default."""
    untested_versions: NotRequired[bool]
    """Whether versions may be one minor newer than this release was tested with. Default: false."""
    detect_admin_cidrs: NotRequired[bool]
    """Find out and record the operator's own public address. Default: false."""
    allows_current: NotRequired[bool]
    """Whether adminCidrs has the entry `current`. Default: false."""
    generation: NotRequired[int | None]
    """The setting `credentials.generation`, if it is above 1. Default: None."""
    secrets_file: NotRequired[str | None]
    """File that the cluster's secrets come from. Default: None, they are made."""
    fixed_addresses: NotRequired[Mapping[str, str]]
    """Private addresses of control planes and of the API's load balancer, by their names. Default: none."""
    gateway_api: NotRequired[pulumi.Input[str]]
    """Where the definitions of the Gateway API are downloaded from. Default: none are."""
    node_profiles: NotRequired[str]
    """Patches and firewall rules to validate before anything is created or changed. Default: none."""


@record
class IdentityProps(ValidatedProps):
    """`ClusterIdentityArgs` as they are recorded, and what is found out at creation."""

    cluster_name: str = _fixed("clusterName")
    network_cidr: str = _fixed("network.cidr")
    control_subnet_cidr: str = _fixed("network.controlPlaneSubnet")
    worker_subnet_cidr: str = _fixed("network.workerSubnet")
    pod_cidr: str = _fixed("podCidr")
    service_cidr: str = _fixed("serviceCidr")
    node_cidr_mask_size: int = _fixed("network.nodeCidrMaskSize")
    network_zone: str = _fixed("location")
    routing_mode: str = _fixed("cilium.routingMode", default="tunnel")
    access: str = _fixed("network.publicNodes (control planes)", default="public")
    worker_access: str = _fixed("network.publicNodes (workers)", default="public")
    network_id: int = _fixed("network.id", default=0)
    kubernetes_version: str = ""
    cilium_version: str = ""
    untested_versions: bool = False
    detect_admin_cidrs: bool = False
    allows_current: bool = False
    generation: int | None = None
    first_generation: int | None = None
    secrets_file: str | None = None
    fixed_addresses: Mapping[str, str] | None = None
    gateway_api: str | None = None
    admin_cidrs: Sequence[str] | None = None
    uid: str | None = None

    @property
    def id(self) -> str:
        return self.cluster_name

    @property
    def versions(self) -> tuple[str, str, str]:
        """Versions of Talos, Cilium and Kubernetes."""
        return self.talos_version, self.cilium_version, self.kubernetes_version


class ClusterIdentityLifeCycle(LifeCycle[IdentityProps]):
    """
    Refuses every change of what is recorded, and the name of another cluster.

    It is never replaced, so it can be the `deleted_with` of others.
    """

    def filled(self, olds: IdentityProps | None, news: IdentityProps) -> IdentityProps:
        """Fill in the versions that are recorded and not chosen anew."""
        recorded = olds.versions if olds else ("", "", "")
        at_creation = DEFAULT_TALOS_VERSION, DEFAULT_CILIUM_VERSION, DEFAULT_KUBERNETES_VERSION
        talos, cilium, kubernetes = (
            new or old or default
            for new, old, default in zip(news.versions, recorded, at_creation, strict=True)
        )
        filled = replace(
            news,
            talos_version=talos,
            cilium_version=cilium,
            kubernetes_version=kubernetes,
            contract=(olds and olds.contract) or contract_of(talos),
            first_generation=olds.first_generation if olds else news.generation,
        )
        return with_validation_state(olds, filled)

    def check(self, olds: IdentityProps | None, news: IdentityProps) -> Iterable[str]:
        """Refuse a changed identity, incompatible versions, a taken name and invalid configs."""
        if olds and olds.uid:
            news.run.cluster(news.cluster_name).uid = olds.uid
        reasons = [_change_refusal(olds, news), _lower_generation(olds, news)] if olds else []
        if too_old := _too_old(news):
            reasons.append(too_old)
        elif olds is None or olds.versions != news.versions:
            # A cluster that runs may keep what it has.
            reasons += _skew(news, untested=news.untested_versions)
            # Now, and not when the servers are there and paid for.
            if not any(reasons):
                reasons.append(client_problem(news.talos_version))
        if not any(reasons):
            reasons += config_refusals(olds, news)
        if olds is None:
            reasons.append(taken_refusal(news.run, news.cluster_name))
        reasons += [*_conflicts(olds, news), _missing_download(olds, news)]
        return list(filter(None, reasons))

    def diff(self, olds: IdentityProps, news: IdentityProps) -> bool:
        """Other versions, or what is yet to be recorded: an address, the uid."""
        for warning in _warnings(olds, news):
            log_warning(news.urn, warning)
        if newer := newer_versions(*news.versions, untested=news.untested_versions):
            log_info(news.urn, newer)
        lacks_address = news.detect_admin_cidrs and not olds.admin_cidrs
        # A refresh reads it from the outputs.
        is_toggled = olds.allows_current != news.allows_current
        return olds.versions != news.versions or lacks_address or is_toggled or not olds.uid

    def previewed(self, olds: IdentityProps, news: IdentityProps) -> IdentityProps:
        """The new versions with the recorded address and uid."""
        return replace(news, admin_cidrs=olds.admin_cidrs, uid=olds.uid)

    def create(self, props: IdentityProps) -> IdentityProps:
        recorded = _recorded(props)
        if recorded.admin_cidrs:
            log_info(
                props.urn,
                f"the firewall admits your own address: {', '.join(recorded.admin_cidrs)}; to admit more, list all in adminCidrs, this one included",
            )
        return recorded

    def read(self, props: IdentityProps) -> IdentityProps:
        """A refresh runs no program, so it cannot allow a new address."""
        if props.allows_current:
            project = Project.for_preview(props.run, props.cluster_name)
            if warning := closed_firewall_warning(project):
                log_warning(props.urn, warning)
        return props

    def delete(self, props: IdentityProps) -> None:
        """Remove what a killed run may have created without recording it."""
        remove_snapshots(props.run.account, props.cluster_name, uid=props.uid, urn=props.urn)
        remove_ssh_key(props.run.account, props.cluster_name, props.uid)

    def update(self, olds: IdentityProps, news: IdentityProps) -> IdentityProps:
        """Record the versions, and what was not recorded before."""
        return _recorded(self.previewed(olds, news))


class ClusterIdentity(Resource[IdentityProps], life_cycle=ClusterIdentityLifeCycle):
    """What cannot change on a live cluster; also the sentinel of `deleted_with` for in-cluster resources."""

    contract: pulumi.Output[str]
    """Config contract of all machine configs, pinned at creation."""
    talos_version: pulumi.Output[str]
    """Talos version that the nodes are meant to run. Known in every preview, like the next two."""
    kubernetes_version: pulumi.Output[str]
    """Kubernetes version that the cluster is meant to run."""
    cilium_version: pulumi.Output[str]
    """Version of Cilium that the cluster is meant to run."""
    admin_cidrs: pulumi.Output[list[str]]
    """Detected addresses of the operator; empty where none were asked for."""
    first_generation: pulumi.Output[float | None]
    """The generation of the CAs that the cluster was created with. None for 1."""
    uid: pulumi.Output[str]
    """Text that no other cluster has. All of the cluster's objects at Hetzner carry it."""

    def __init__(
        self, name: str, args: ClusterIdentityArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__(name, load(IdentityProps, args), opts)
        unknown_if_skipped(self, *ClusterIdentity.__annotations__)


def _conflicts(olds: IdentityProps | None, news: IdentityProps) -> list[str]:
    """Why others hinder what this run makes for the first time."""
    before = olds.fixed_addresses if olds else {}
    new = dict((news.fixed_addresses or {}).items() - (before or {}).items())
    # An earlier release has recorded none, and then the cluster may have these names.
    return conflicts(news.run, news.cluster_name, new, news.network_id, names=before is not None)


def _missing_download(olds: IdentityProps | None, news: IdentityProps) -> str | None:
    """Why files cannot be had that this run applies once nodes may have gone."""
    if not news.gateway_api:
        return None
    version = gateway_api_of(news.cilium_version)
    # An earlier release has recorded no source, and then the cluster may have the definitions.
    has_source = olds and olds.gateway_api in (None, news.gateway_api)
    if olds and has_source and gateway_api_of(olds.cilium_version) == version:
        return None
    return unavailable_reason(version, news.gateway_api, news.urn)


def _recorded(props: IdentityProps) -> IdentityProps:
    """The same with what is found out once."""
    admin_cidrs = props.admin_cidrs or (detect_admin_cidrs() if props.detect_admin_cidrs else ())
    uid = props.uid or secrets.token_hex(8)
    props.run.cluster(props.cluster_name).uid = uid
    return replace(props, admin_cidrs=admin_cidrs, uid=uid)


def _change_refusal(olds: IdentityProps, news: IdentityProps) -> str | None:
    """Why the recorded identity cannot become the new one; None where nothing of it changes."""
    changed = [
        f"oxide:{one.metadata[_SETTING]}: {before} cannot become {after}"
        for one in fields(news)
        if _SETTING in one.metadata
        and (before := getattr(olds, one.name)) != (after := getattr(news, one.name))
    ]
    # Pulumi would replace the secrets by those of the file.
    if news.secrets_file and news.secrets_file != olds.secrets_file:
        changed.append(f"oxide:backup.secretsFile: {news.secrets_file} comes too late")
    head = f"The identity of cluster {olds.cluster_name} cannot change while it lives:"
    fix = (
        "Set the old values back, or create a second cluster with the new ones (another stack, another "
        "clusterName) and move the workloads: docs/operations.md, 'Moving to a new cluster'."
    )
    return "\n  ".join([head, *changed, fix]) if changed else None


def _lower_generation(olds: IdentityProps, news: IdentityProps) -> str | None:
    before, after = olds.generation or 1, news.generation or 1
    if after >= before:
        return None
    return (
        f"oxide:credentials.generation: {after} is lower than the cluster's {before}. A rotation "
        "of the CAs cannot be undone, and the setting has to stay. Run "
        f"`pulumi config set --path credentials.generation {before}`"
    )


def _too_old(news: IdentityProps) -> str | None:
    version, oldest = parse_talos(news.talos_version), parse_contract(news.contract)
    if version is None or oldest is None or version.series >= oldest:
        return None
    return (
        f"oxide:talosVersion: {news.talos_version} cannot read the cluster's machine configs, which follow the contract "
        f"{news.contract} since its creation; use {news.contract}.0 or newer"
    )


def _skew(news: IdentityProps, *, untested: bool) -> list[str]:
    """What keeps the versions from running together, as messages."""
    talos, kubernetes = parse_talos(news.talos_version), parse(news.kubernetes_version)
    problems = skew_problems(talos, kubernetes, parse(news.cilium_version), untested=untested)
    return [problem.text() for problem in problems]


def _warnings(olds: IdentityProps, news: IdentityProps) -> Iterator[str]:
    """What each preview says about a running cluster."""
    talos, cilium, kubernetes = news.versions
    if news.untested_versions:
        yield from (f"{text} ({UNTESTED} allows it)" for text in _skew(news, untested=False))
    if end := deadline(kubernetes, cilium, talos, today(), untested=news.untested_versions):
        yield end
    if not olds.uid and (other := other_stack_warning(news.run, news.cluster_name)):
        yield other


def today() -> date:
    """The day that deadlines are held against."""
    return datetime.now(UTC).date()
