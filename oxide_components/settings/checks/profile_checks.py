"""Runs the checks that need all patches and firewall rules of a node together."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from oxide_components.errors import WARNING, Problem
from oxide_components.facts.naming import CONTROL_PLANE_POOL, DEFAULT_WORKER_POOL
from oxide_components.facts.versions import parse_talos

from .combined_patches import documents_of, startup_problems
from .node_profiles import NodeProfile, Patch, node_profiles
from .node_traffic import hetzner_firewall_problems, ingress_firewall_problems
from .risky_patches import patch_warnings

if TYPE_CHECKING:
    from oxide_components.settings.schema.settings import Settings

_WITHOUT_DEFAULTS: Final = "cluster: {apiServer: {admissionControl: {$patch: delete}}}"
"""
A patch that deletes Talos' default admission control config.

The checks treat a complete machine config as a patch on top of Talos' defaults. Such a config
already contains the defaults, so the checks would report them as duplicates. Applying this patch
first prevents that.
"""

_OF_SETTINGS: Final = {
    "disk_encryption": "{kind: VolumeConfig, name: EPHEMERAL, encryption: {provider: luks2}}",
    "workload_isolation": "{kind: SecurityProfileConfig, workloadIsolation: true}",
}
"""The parts of Oxide's own patch on which warnings depend, by their setting under `talos`."""


def profile_problems(
    profile: NodeProfile, talos_version: str, own: Sequence[Patch] = ()
) -> Iterator[Problem]:
    """
    Yield the problems of the combined patches and firewall rules of one pool, or of the control
    planes. `talos_version` is empty if it is not set. `own` stands in for Oxide's own patch if the
    profile lacks it.
    """
    config, version = documents_of(profile.patches), parse_talos(talos_version)
    talos = version.series if version else None
    yield from startup_problems(config, is_worker=profile.is_worker, talos=talos)
    yield from patch_warnings([*documents_of(own), *config], version, is_worker=profile.is_worker)
    yield from ingress_firewall_problems(profile, config)
    yield from hetzner_firewall_problems(profile.rules, profile.tunnel_port, config, talos)


def finished_config_problems(config: str, *, is_worker: bool) -> Iterator[Problem]:
    """
    Check a node's complete machine config for startup failures and blocked cluster traffic.

    Yield only the errors, not the warnings.
    """
    documents = documents_of([Patch(text=_WITHOUT_DEFAULTS), Patch(text=config)])
    problems = list(startup_problems(documents, is_worker=is_worker, talos=None))
    for document in documents:
        if len(subnets := document.entries("machine.kubelet.nodeIP.validSubnets")) == 2:
            pool = DEFAULT_WORKER_POOL if is_worker else CONTROL_PLANE_POOL
            profile = NodeProfile(pool=pool, control_subnet=subnets[0], worker_subnet=subnets[1])
            problems += ingress_firewall_problems(profile, documents)
    yield from (problem for problem in problems if problem.level != WARNING)


def node_problems(settings: "Settings") -> Iterator[Problem]:
    """
    Yield the problems of the combined patches and firewall rules of the control planes and of each
    pool.
    """
    talos = settings.talos
    own = [Patch(text=text) for name, text in _OF_SETTINGS.items() if talos.given(name) is True]
    for profile in node_profiles(settings):
        yield from profile_problems(profile, settings.talos_version, own)
