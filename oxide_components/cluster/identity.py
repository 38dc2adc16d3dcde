"""
The `ClusterIdentity` resource, which stores a cluster's immutable settings and desired versions.

Every preview compares them with the current settings, and rejects invalid changes.
"""

import json
import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import field, fields, replace
from datetime import UTC, date, datetime
from typing import Any, Final, NotRequired

import pulumi

from oxide_components.addons.gateway_api import unavailable_reason
from oxide_components.engine.argument_keys import key_problems
from oxide_components.engine.component import unknown_if_skipped, with_run_error
from oxide_components.engine.compression import unpack
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_info, log_warning
from oxide_components.engine.properties import load, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import listed, refuse
from oxide_components.facts.addressing import Ranges
from oxide_components.facts.naming import CONTROL_PLANE_POOL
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
from oxide_components.settings.checks.upgrade_steps import (
    cilium_step_problem,
    deadline,
    newer_versions,
)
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
    """
    Return a dataclass field whose value cannot change after the cluster is created. `setting` is
    the name that error messages use for it.
    """
    return field(metadata={_SETTING: setting}, **options)


class ClusterIdentityArgs(Ranges):
    """
    The arguments of `ClusterIdentity`. They must be plain values instead of outputs, so that a
    preview can compare them with the state.
    """

    cluster_name: str
    """Name of the cluster."""
    network_cidr: str
    """CIDR of the Hetzner network."""
    network_zone: str
    """Hetzner network zone of all nodes."""
    routing_mode: NotRequired[str]
    """Cilium's routing mode: `tunnel` or `native`. Default: `tunnel`."""
    access: NotRequired[str]
    """Whether the control planes' IP addresses are `public` or `private`. Default: `public`."""
    worker_access: NotRequired[str]
    """Whether the workers' IP addresses are `public` or `private`. Default: `public`."""
    network_id: NotRequired[int]
    """ID of an existing network that the cluster uses. Default: 0, for a new network."""
    talos_version: NotRequired[str]
    """Talos version of the nodes. Default: the version in the state, or Oxide's default."""
    kubernetes_version: NotRequired[str]
    """Kubernetes version. Default: the version in the state, or Oxide's default."""
    cilium_version: NotRequired[str]
    """Cilium version. Default: the version in the state, or Oxide's default."""
    untested_versions: NotRequired[bool]
    """
    Whether to allow versions that are one minor release newer than the newest ones that Oxide was
    tested with. Default: false.
    """
    detect_admin_cidrs: NotRequired[bool]
    """Whether to detect the operator's public IP address and store it. Default: false."""
    allows_current: NotRequired[bool]
    """
    Whether the setting `adminCidrs` has the entry `current`. That entry stands for the IP address
    of the machine that runs Pulumi. Default: false.
    """
    generation: NotRequired[int | None]
    """
    The setting `credentials.generation`, which is raised to rotate the CAs. Set it only if it is
    above 1. Default: None.
    """
    secrets_file: NotRequired[str | None]
    """Path of the file from which the cluster's secrets are imported. Default: none."""
    fixed_addresses: NotRequired[Mapping[str, str]]
    """
    Private IP address of each control plane and the API load balancer, by name. Default: none.
    """
    gateway_api: NotRequired[pulumi.Input[str]]
    """
    Source from which the Gateway API CRDs are downloaded. The preview checks that it is available.
    Default: none.
    """
    node_profiles: NotRequired[str]
    """
    The config patches and firewall rules of each pool, serialized by `packed_profiles`. They are
    validated before anything is changed. Default: none.
    """


@record
class IdentityProps(ValidatedProps):
    """
    The properties of `ClusterIdentity` in the state: its arguments, and the values that are
    determined when the cluster is created, such as `uid`.
    """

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
    pools_so_far: Sequence[str] | None = None
    """The declared pools of a composed cluster, if its program is still running. Otherwise None."""

    @property
    def id(self) -> str:
        return self.cluster_name

    @property
    def versions(self) -> tuple[str, str, str]:
        """Versions of Talos, Cilium and Kubernetes."""
        return self.talos_version, self.cilium_version, self.kubernetes_version


class ClusterIdentityLifeCycle(LifeCycle[IdentityProps]):
    """
    Implements `ClusterIdentity`. It rejects a change of an immutable setting, and a cluster name
    that another cluster uses.

    The resource is never replaced, and is only deleted with the cluster. Other resources can
    therefore name it in `deleted_with` to skip their own deletion in a destroy.
    """

    def filled(self, olds: IdentityProps | None, news: IdentityProps) -> IdentityProps:
        """Fill in each unset version from the state, or with the default for a new cluster."""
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
        """
        Return an error for each changed immutable setting, incompatible version, invalid machine
        config, and name or IP address that is already in use.
        """
        if olds and olds.uid:
            news.run.cluster(news.cluster_name).uid = olds.uid
        reasons = [_change_refusal(olds, news), _lower_generation(olds, news)] if olds else []
        reasons.append(_undeclared_pools(olds, news))
        if too_old := _too_old(news):
            reasons.append(too_old)
        elif olds is None or olds.versions != news.versions:
            # Check compatibility only for a new cluster or when a version changes, so that an
            # existing cluster can always keep its versions.
            reasons += _skew(news, untested=news.untested_versions)
            if olds and (step := cilium_step_problem(olds.cilium_version, news.cilium_version)):
                reasons.append(f"oxide:cilium.version: {step}")
            # Check that a suitable talosctl is available before any billed server is created.
            if not any(reasons):
                reasons.append(client_problem(news.talos_version))
        if not any(reasons):
            reasons += config_refusals(olds, news)
        if olds is None:
            reasons.append(taken_refusal(news.run, news.cluster_name))
        reasons += [*_conflicts(olds, news), _missing_download(olds, news)]
        return list(filter(None, reasons))

    def diff(self, olds: IdentityProps, news: IdentityProps) -> bool:
        """
        Return whether an update is needed: a version or `allows_current` has changed, or the state
        lacks the detected admin CIDRs or the uid.

        This also logs the warnings and the available upgrades that every preview shows.
        """
        for warning in _warnings(olds, news):
            log_warning(news.urn, warning)
        if newer := newer_versions(*news.versions, untested=news.untested_versions):
            log_info(news.urn, newer)
        lacks_address = news.detect_admin_cidrs and not olds.admin_cidrs
        # `read` gets `allows_current` from the stored outputs, which only an update changes.
        is_toggled = olds.allows_current != news.allows_current
        return olds.versions != news.versions or lacks_address or is_toggled or not olds.uid

    def previewed(self, olds: IdentityProps, news: IdentityProps) -> IdentityProps:
        """Return the new inputs, with the detected admin CIDRs and the uid taken from the state."""
        return replace(news, admin_cidrs=olds.admin_cidrs, uid=olds.uid)

    def create(self, props: IdentityProps) -> IdentityProps:
        recorded = _recorded(props)
        if recorded.admin_cidrs:
            log_info(
                props.urn,
                f"the firewall allows your address: {', '.join(recorded.admin_cidrs)}. To allow "
                "other addresses too, list both them and your address in adminCidrs",
            )
        return recorded

    def read(self, props: IdentityProps) -> IdentityProps:
        """
        Warn if `adminCidrs` has the entry `current`, but the firewall blocks this machine.

        Only the Pulumi program adds this machine's IP address to the firewall, and `pulumi refresh`
        does not run the program.
        """
        if props.allows_current:
            project = Project.for_preview(props.run, props.cluster_name)
            if warning := closed_firewall_warning(project):
                log_warning(props.urn, warning)
        return props

    def delete(self, props: IdentityProps) -> None:
        """
        Delete the cluster's remaining Talos snapshots and SSH key. A run that was killed may have
        created them without recording them in the state.
        """
        remove_snapshots(props.run.account, props.cluster_name, uid=props.uid, urn=props.urn)
        remove_ssh_key(props.run.account, props.cluster_name, props.uid)

    def update(self, olds: IdentityProps, news: IdentityProps) -> IdentityProps:
        """
        Store the new versions. Also fill in values such as the uid if an earlier release of Oxide
        did not store them.
        """
        return _recorded(self.previewed(olds, news))


class ClusterIdentity(Resource[IdentityProps], life_cycle=ClusterIdentityLifeCycle):
    """
    Stores a cluster's immutable settings and desired versions in the Pulumi state, and rejects
    changes of the immutable settings.

    A `Cluster` declares this resource for you, and so does a `CiliumRelease` with the argument
    `control_plane`. Declare it yourself only if your program has neither.
    """

    contract: pulumi.Output[str]
    """The Talos version whose config format the cluster uses. It is set at creation."""
    talos_version: pulumi.Output[str]
    """
    Desired Talos version. It is known in every preview, as are the Kubernetes and Cilium versions.
    """
    kubernetes_version: pulumi.Output[str]
    """Desired Kubernetes version."""
    cilium_version: pulumi.Output[str]
    """Desired Cilium version."""
    admin_cidrs: pulumi.Output[list[str]]
    """
    The CIDRs of the operator's detected public IP addresses. Empty if they were never detected; see
    `detect_admin_cidrs`.
    """
    first_generation: pulumi.Output[float | None]
    """
    The value of the setting `credentials.generation` when the cluster was created. None if it was
    1.
    """
    uid: pulumi.Output[str]
    """Random ID of the cluster. All of the cluster's resources at Hetzner have it as a label."""

    def __init__(
        self, name: str, args: ClusterIdentityArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        # `pools_so_far` is for Oxide's internal use, so `ClusterIdentityArgs` does not list it.
        public = {key: one for key, one in args.items() if key != "pools_so_far"}
        with_run_error(refuse)(f"ClusterIdentity {name}", key_problems(public, ClusterIdentityArgs))
        super().__init__(name, load(IdentityProps, args), opts)
        unknown_if_skipped(self, *ClusterIdentity.__annotations__)


def _conflicts(olds: IdentityProps | None, news: IdentityProps) -> list[str]:
    """
    Return an error for each new control plane or API load balancer whose name or private IP address
    is already in use at Hetzner.
    """
    before = olds.fixed_addresses if olds else {}
    new = dict((news.fixed_addresses or {}).items() - (before or {}).items())
    # Earlier releases of Oxide did not store `fixed_addresses`, so existing servers look new. Skip
    # the name check in that case, because the names may belong to this cluster.
    return conflicts(news.run, news.cluster_name, new, news.network_id, names=before is not None)


def _missing_download(olds: IdentityProps | None, news: IdentityProps) -> str | None:
    """Return an error if the Gateway API CRDs that this run needs cannot be downloaded."""
    if not news.gateway_api:
        return None
    version = gateway_api_of(news.cilium_version)
    # Earlier releases of Oxide did not store the source. Treat None as unchanged, because the
    # cluster may already have the CRDs.
    has_source = olds and olds.gateway_api in (None, news.gateway_api)
    if olds and has_source and gateway_api_of(olds.cilium_version) == version:
        return None
    return unavailable_reason(version, news.gateway_api, news.urn)


def _recorded(props: IdentityProps) -> IdentityProps:
    """
    Detect the admin CIDRs if requested, and generate the uid, unless `props` already has them. Both
    are determined once and then kept in the state.
    """
    admin_cidrs = props.admin_cidrs or (detect_admin_cidrs() if props.detect_admin_cidrs else ())
    uid = props.uid or secrets.token_hex(8)
    props.run.cluster(props.cluster_name).uid = uid
    return replace(props, admin_cidrs=admin_cidrs, uid=uid)


def _change_refusal(olds: IdentityProps, news: IdentityProps) -> str | None:
    """Return an error that lists the changed immutable settings. None if there are none."""
    changed = [
        f"oxide:{one.metadata[_SETTING]}: {before} cannot become {after}"
        for one in fields(news)
        if _SETTING in one.metadata
        and (before := getattr(olds, one.name)) != (after := getattr(news, one.name))
    ]
    # Reject a new secrets file, because Pulumi would replace the cluster's secrets with the file's.
    if news.secrets_file and news.secrets_file != olds.secrets_file:
        changed.append(f"oxide:backup.secretsFile: {news.secrets_file} is for new clusters only")
    head = f"These settings of the cluster {olds.cluster_name} cannot be changed:"
    fix = (
        "Restore the old values, or create a second cluster in a new stack with a different "
        "clusterName and move the workloads: docs/operations.md, 'Moving to a new cluster'."
    )
    return "\n  ".join([head, *changed, fix]) if changed else None


def _undeclared_pools(olds: IdentityProps | None, news: IdentityProps) -> str | None:
    """Return an error if a pool would be removed although the program may still declare it."""
    if news.pools_so_far is None or not (olds and olds.node_profiles):
        return None
    before = {profile["pool"] for profile in json.loads(unpack(olds.node_profiles))}
    if not (missing := sorted(before - {CONTROL_PLANE_POOL, *news.pools_so_far})):
        return None
    return (
        f"The program has not declared the pool {listed(missing)}, but it is blocked in a call and "
        "may still do so. Nothing was changed. To keep a pool, declare its WorkerPool before the "
        "CiliumRelease. To remove it, declare it there with a count of 0 and without autoscale, "
        "run `pulumi up`, and then delete the WorkerPool"
    )


def _lower_generation(olds: IdentityProps, news: IdentityProps) -> str | None:
    before, after = olds.generation or 1, news.generation or 1
    if after >= before:
        return None
    return (
        f"oxide:credentials.generation: {after} is lower than the cluster's {before}. A rotation "
        "of the CAs cannot be undone, so you cannot lower or remove this setting. Run "
        f"`pulumi config set --path credentials.generation {before}`"
    )


def _too_old(news: IdentityProps) -> str | None:
    version, oldest = parse_talos(news.talos_version), parse_contract(news.contract)
    if version is None or oldest is None or version.series >= oldest:
        return None
    return (
        f"oxide:talosVersion: {news.talos_version} cannot read the cluster's machine configs, "
        f"which have the format of Talos {news.contract}; use {news.contract}.0 or newer"
    )


def _skew(news: IdentityProps, *, untested: bool) -> list[str]:
    """
    Return a message for each incompatibility between the Talos, Kubernetes and Cilium versions.
    """
    talos, kubernetes = parse_talos(news.talos_version), parse(news.kubernetes_version)
    problems = skew_problems(talos, kubernetes, parse(news.cilium_version), untested=untested)
    return [problem.text() for problem in problems]


def _warnings(olds: IdentityProps, news: IdentityProps) -> Iterator[str]:
    """Yield the warnings that every preview shows for a running cluster."""
    talos, cilium, kubernetes = news.versions
    if news.untested_versions:
        yield from (f"{text} ({UNTESTED} allows it)" for text in _skew(news, untested=False))
    if end := deadline(kubernetes, cilium, talos, today(), untested=news.untested_versions):
        yield end
    if not olds.uid and (other := other_stack_warning(news.run, news.cluster_name)):
        yield other


def today() -> date:
    """Return the date with which end-of-support dates are compared."""
    return datetime.now(UTC).date()
