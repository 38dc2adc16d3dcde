"""Runs the checks that need all patches and firewall rules of a node together."""

from collections.abc import Iterator

from oxide_components.errors import Problem
from oxide_components.facts.versions import parse_talos

from .combined_patches import documents_of, startup_problems
from .node_profiles import NodeProfile, node_profiles
from .node_traffic import hetzner_firewall_problems, ingress_firewall_problems
from .schema import Settings


def profile_problems(profile: NodeProfile, talos_version: str) -> Iterator[Problem]:
    """Problems of one profile. `talos_version` is empty where only the state knows it."""
    config, version = documents_of(profile.patches), parse_talos(talos_version)
    talos = version.series if version else None
    yield from startup_problems(config, is_worker=profile.is_worker, talos=talos)
    yield from ingress_firewall_problems(profile, config)
    yield from hetzner_firewall_problems(profile.rules, profile.tunnel_port, config, talos)


def node_problems(settings: Settings) -> Iterator[Problem]:
    """Problems of all profiles of a stack."""
    for profile in node_profiles(settings):
        yield from profile_problems(profile, settings.talos_version)
