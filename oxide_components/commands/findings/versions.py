"""Advice for a version that was changed by hand, and that `pulumi up` would not change back."""

from oxide_components.commands.survey.cluster import Survey
from oxide_components.commands.survey.nodes import NodeReport
from oxide_components.common.facts.versions import oldest, parse, parse_talos
from oxide_components.errors import set_command
from oxide_components.settings.checks.upgrade_steps import talos_step_problem

from .hetzner import is_replaceable

_UPDATE = "`pulumi up --refresh`"


def kubernetes_fix(survey: Survey, report: NodeReport) -> str | None:
    """Return the fix if the API servers run a newer minor version than the settings have."""
    running = oldest(node.api_server_tag for node in survey.nodes if node.observed.is_control_plane)
    desired = report.recorded and parse(report.recorded.kubernetes_version)
    if not (running and desired) or running.series <= desired.series:
        return None
    command = set_command("kubernetesVersion", str(running))
    return f"Kubernetes cannot be downgraded. Run {command}, then {_UPDATE}"


def talos_fix(survey: Survey, report: NodeReport) -> str | None:
    """Return the fix if an update alone does not return the node to the desired Talos."""
    recorded = report.recorded
    running = report.observed.talos_version
    if not (recorded and recorded.wanted and running):
        return None
    desired = recorded.wanted.talos_version
    if not (parse_talos(running) and parse_talos(desired)):
        return None
    keep = f"to keep {running}, run {set_command('talosVersion', running)}, then {_UPDATE}"
    if not talos_step_problem(running, desired, runs_etcd=report.observed.is_control_plane):
        if recorded.is_talos_chosen:
            return None
        return f"{keep}. To return to {desired}, set talosVersion to {desired} instead"
    if not is_replaceable(survey, report):
        return keep
    return (
        f"{keep}. To return to {desired}, run `oxide replace {report.name}`, which erases the disk"
    )
