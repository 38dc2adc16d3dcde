"""Runs the checks that need all patches and firewall rules of a node together."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from oxide_components.common.facts.naming import (
    CONTROL_PLANE_POOL,
    DEFAULT_WORKER_POOL,
    ETCD_BACKUP_ROLE,
)
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, parse_talos
from oxide_components.common.formats import go_yaml
from oxide_components.errors import ONLY_NEW, Problem
from oxide_components.settings.cilium_values import merge
from oxide_components.settings.patches.combined_patches import Patch, documents_of, startup_problems
from oxide_components.settings.patches.copied_patches import (
    cluster_dns_warnings,
    image_warnings,
    placeholder_warnings,
)
from oxide_components.settings.patches.disk_encryption import (
    protection_documents,
    volumes_without_keys,
)
from oxide_components.settings.patches.duplicate_manifests import duplicate_problems
from oxide_components.settings.patches.patch_features import (
    DISCARDS,
    allows_discards,
    disk_warnings,
    feature_warnings,
    kubespan_warnings,
)
from oxide_components.settings.patches.patch_protections import protection_warnings
from oxide_components.settings.patches.risky_patches import MATCHES_PVC, patch_warnings
from oxide_components.settings.policy import VALUE_NEED_2, unless_recorded
from oxide_components.settings.schema.invalid_values import InvalidSettingError, known
lazy from oxide_components.settings.schema.settings import Settings

from .cilium_conflicts import Agent
from .helm_values import own_cilium_values
from .node_profiles import NodeProfile, node_profiles
from .node_traffic import hetzner_firewall_problems, ingress_firewall_problems

_WITHOUT_DEFAULTS: Final = "cluster: {apiServer: {admissionControl: {$patch: delete}}}"
"""
A patch that deletes Talos' default admission control config.

The checks treat a complete machine config as a patch on top of Talos' defaults. Such a config
already contains the defaults, so the checks would report them as duplicates. Applying this patch
first prevents that.
"""

_OF_SETTINGS: Final[dict[str, Callable[[Settings], object]]] = {
    "machine: {kubelet: {extraArgs: {rotate-server-certificates: true}}}": (
        lambda settings: (
            settings.talos.signed_kubelet_certificates or settings.addons.given("metrics_server")
        )
    ),
    "cluster: {externalCloudProvider: {enabled: true}}": (
        lambda settings: settings.addons.given("cloud_controller")
    ),
}
"""The parts of Oxide's own patch on which warnings depend, each with its condition."""

_BACKUP_ACCESS: Final = (
    "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, "
    f"allowedRoles: ['{ETCD_BACKUP_ROLE}'], "
    "allowedKubernetesNamespaces: [kube-system]}}}"
)
"""With `backup.schedule`, control planes get this patch after those for all nodes."""


def profile_problems(
    profile: NodeProfile,
    talos_version: str,
    own: Sequence[Patch] = (),
    control_plane: Sequence[Patch] = (),
    *,
    knows_encryption: bool = True,
) -> Iterator[Problem]:
    """
    Yield the problems of the combined patches and firewall rules of one pool, or of the control
    planes. `talos_version` is empty if it is not set. `own` stands in for Oxide's own patch if the
    profile lacks it. `control_plane` has the control planes' patches, if they are known.
    `knows_encryption` is false while it is open whether Oxide encrypts the system disk.
    """
    config = documents_of(profile.patches, is_worker=profile.is_worker)
    version = parse_talos(talos_version)
    talos = version.series if version else None
    yield from startup_problems(config, is_worker=profile.is_worker, talos=version)
    whole = [*documents_of(own), *config]
    yield from patch_warnings(whole, version, is_worker=profile.is_worker, has_csi=profile.has_csi)
    yield from protection_warnings(whole, is_worker=profile.is_worker)
    yield from feature_warnings(whole, [*documents_of(control_plane), *config])
    if knows_encryption:
        yield from disk_warnings(whole)
    yield from placeholder_warnings(config)
    yield from cluster_dns_warnings(whole)
    yield from ingress_firewall_problems(profile, whole)
    yield from hetzner_firewall_problems(profile.rules, profile.tunnel_port, config, talos)


def finished_config_problems(config: str, *, is_worker: bool) -> Iterator[Problem]:
    """
    Check a node's complete machine config for startup failures and blocked cluster traffic.

    Yield only the errors, not the warnings.
    """
    documents = documents_of([Patch(text=_WITHOUT_DEFAULTS), Patch(text=config)])
    problems = list(startup_problems(documents, is_worker=is_worker, talos=None))
    for document in documents:
        if len(subnets := document.entries("machine.kubelet.nodeIP.validSubnets")) >= 2:
            pool = DEFAULT_WORKER_POOL if is_worker else CONTROL_PLANE_POOL
            profile = NodeProfile(pool=pool, control_subnet=subnets[0], worker_subnet=subnets[1])
            problems += ingress_firewall_problems(profile, documents)
    yield from (problem for problem in problems if not problem.is_warning)


def node_problems(settings: Settings) -> Iterator[Problem]:
    """
    Yield the problems of the combined patches and firewall rules of the control planes and of each
    pool.
    """
    texts = [
        text for text, is_set in _OF_SETTINGS.items() if known(partial(is_set, settings), None)
    ]
    texts.append(known(lambda: _services_patch(settings), ""))
    texts.append(known(lambda: _hosts_patch(settings), ""))
    knows_encryption = settings.talos.given("disk_encryption") is not None
    profiles = node_profiles(settings)
    if known(lambda: settings.backup.given("schedule"), None):
        patches = list(profiles[0].patches)
        patches.insert(len(settings.talos.patches.all), Patch(text=_BACKUP_ACCESS))
        profiles[0] = replace(profiles[0], patches=patches)
    for profile in profiles:
        protections = known(partial(_protections_patch, settings, profile), "")
        own = [Patch(text=text) for text in (protections, *texts)]
        version = settings.talos_version
        for problem in profile_problems(
            profile, version, own, profiles[0].patches, knows_encryption=knows_encryption
        ):
            # The selector can be older than the CSI driver, which the recorded patches do not show.
            formats_pvc = (problem.reason, problem.level) == (MATCHES_PVC, ONLY_NEW)
            yield unless_recorded(problem) if formats_pvc else problem
    with suppress(InvalidSettingError):
        yield from duplicate_problems(settings, documents_of(profiles[0].patches))
    if known(lambda: _routes_with_bpf(settings), False):
        for profile in profiles:
            yield from kubespan_warnings(documents_of(profile.patches, is_worker=profile.is_worker))
    # Last, because an invalid version ends this check.
    version = settings.kubernetes_version or DEFAULT_KUBERNETES_VERSION
    for profile in profiles:
        yield from image_warnings(
            documents_of(profile.patches, is_worker=profile.is_worker), version
        )


def trim_problems(settings: Settings) -> Iterator[Problem]:
    """Reject a trim that a patch's keys undo. The default trim yields to them."""
    if not settings.talos.filesystem_trim:
        return
    key = "talos.filesystemTrim"
    for profile in node_profiles(settings):
        patches = [patch for patch in profile.patches if _has_ephemeral_keys(patch)]
        if patches and not allows_discards(documents_of(profile.patches)):
            reason = f"does not trim EPHEMERAL, which {patches[-1].setting} encrypts with its keys"
            fix = f"use a VolumeConfig with {DISCARDS} for that partition, or disable {key}"
            problem = Problem(key, "true", reason, fix, correction=(key, "false"))
            yield unless_recorded(problem, VALUE_NEED_2)


def _has_ephemeral_keys(patch: Patch) -> bool:
    return "EPHEMERAL" not in volumes_without_keys([patch.text])


def _protections_patch(settings: Settings, profile: NodeProfile) -> str:
    """
    Assume the defaults that cause the fewest warnings. `default_warnings` adds the others once the
    cluster's record is known.
    """
    talos = settings.talos
    volumes = volumes_without_keys(patch.text for patch in profile.patches)
    documents = protection_documents(
        volumes if talos.disk_encryption else (),
        isolates=bool(talos.workload_isolation),
        trims=talos.filesystem_trim is not False,
    )
    return go_yaml.dump_all(documents)


def _routes_with_bpf(settings: Settings) -> bool:
    agent = Agent(merge(own_cilium_values(settings), settings.cilium.values))
    return agent.has("enable-bpf-masquerade") and not agent.has("enable-host-legacy-routing")


def _services_patch(settings: Settings) -> str:
    return f"cluster: {{network: {{serviceSubnets: [{settings.service_cidr}]}}}}"


def _hosts_patch(settings: Settings) -> str:
    plan = settings.address_plan
    addresses = plan.control_plane_addresses(
        min(settings.control_planes, plan.control_plane_capacity)
    )
    return "".join(f"---\n{{kind: StaticHostConfig, name: {address}}}\n" for address in addresses)
