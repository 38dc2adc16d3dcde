"""
Keeps the control planes' public API ports open until the switch to private access ends.

Pulumi updates a cluster's firewalls before the resources that record its addresses. A copy of the
administrators' rules, outside the state, lets the public way close last.
"""

from collections.abc import Sequence
from contextlib import suppress

from hcloud.firewalls import BoundFirewall, FirewallRule

from oxide_components.clients.hetzner.api import explained
from oxide_components.common.facts import naming
from oxide_components.common.facts.firewall_rules import FOR_APIS
from oxide_components.common.facts.hetzner_limits import MAX_FIREWALLS_PER_SERVER
from oxide_components.common.process.progress import comes_true
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError

from . import outside_firewalls
from .outside_firewalls import CONTROL_PLANES, apply_to, finish, statuses
from .project import Project


def open_firewalls(project: Project) -> list[BoundFirewall]:
    """Return the interim firewall, and the others that open the APIs to administrators."""
    firewalls = (firewall for _, firewall in project.own("firewall"))
    return [firewall for firewall in firewalls if is_interim(firewall) or _api_rules(firewall)]


def seen_open_firewalls(run: Run, cluster: str) -> list[BoundFirewall]:
    """Like `open_firewalls`, for a check or a diff: quick, and empty if Hetzner is silent."""
    with suppress(OxideError):
        return open_firewalls(Project.for_preview(run, cluster))
    return []


def is_interim(firewall: BoundFirewall) -> bool:
    return naming.LABEL_INTERIM in firewall.labels


def has_reopened(firewalls: Sequence[BoundFirewall]) -> bool:
    """Return whether the `open_firewalls` are those of a switch that was reverted."""
    return any(map(is_interim, firewalls)) and any(map(_is_of_control_planes, firewalls))


def lacks_interim(firewalls: Sequence[BoundFirewall]) -> bool:
    """Return whether closing the cluster's own among the `open_firewalls` ends all access."""
    return any(map(_is_of_control_planes, firewalls)) and not any(map(is_interim, firewalls))


def add_interim_firewall(project: Project) -> None:
    """Copy the administrators' rules of the control planes, if these still have any."""
    firewalls = open_firewalls(project)
    rules = [*_api_rules(firewall) for firewall in firewalls if _is_of_control_planes(firewall)]
    if not rules:
        return
    with explained("the interim firewall"):
        interim = next(filter(is_interim, firewalls), None) or _created(project)
        finish(interim.set_rules(rules))
        apply_to(interim, f"{CONTROL_PLANES},{naming.LABEL_CLUSTER}={project.cluster}")

    def is_applied() -> bool:
        servers = project.control_planes()
        return all(statuses(server).get(interim.id) == "applied" for server in servers)

    if not comes_true(is_applied, outside_firewalls.CHANGE_TIMEOUT):
        remove_interim_firewall(project)
        raise OxideError(
            "oxide:api.access: private: Hetzner has not applied the firewall that keeps the APIs "
            "open during the switch. If a control plane already has "
            f"{MAX_FIREWALLS_PER_SERVER} firewalls, remove one. Then run `pulumi up` again"
        )


def remove_interim_firewall(project: Project) -> None:
    for firewall in filter(is_interim, open_firewalls(project)):
        outside_firewalls.remove(firewall, "adminCidrs")


def _created(project: Project) -> BoundFirewall:
    labels = naming.labels(project.cluster)
    labels |= {naming.LABEL_UID: str(project.uid), naming.LABEL_INTERIM: "true"}
    name = f"{project.cluster}-interim"
    # hcloud annotates the labels as a string, but the API takes a mapping.
    return project.client.firewalls.create(name, labels=labels).firewall  # type: ignore[arg-type]


def _is_of_control_planes(firewall: BoundFirewall) -> bool:
    return bool(firewall.labels.get(naming.LABEL_ROLE) == naming.ROLE_CONTROL_PLANE)


def _api_rules(firewall: BoundFirewall) -> list[FirewallRule]:
    return [rule for rule in firewall.rules or () if str(rule.description).endswith(FOR_APIS)]
