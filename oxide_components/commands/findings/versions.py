"""Advice for a version that was changed by hand, which `pulumi up` would downgrade or reject."""

from oxide_components.commands.survey.cluster import Survey
from oxide_components.commands.survey.nodes import NodeReport
from oxide_components.common.facts.naming import LABEL_KUBERNETES_ATTEMPT
from oxide_components.common.facts.versions import newest, oldest, parse, parse_talos
from oxide_components.messages.config_commands import set_command
from oxide_components.settings.checks.upgrade_steps import talos_step_problem

from .hetzner import is_replaceable

_UPDATE = "`pulumi up --refresh`"


def kubernetes_fix(survey: Survey, report: NodeReport) -> str | None:
    """Return the fix if the API servers run a newer version than the settings have."""
    planes = [node for node in survey.nodes if node.observed.is_control_plane]
    tags = [node.api_server_tag for node in planes]
    # Oxide's own unfinished upgrade can be reverted while an API server has the old version.
    is_own = any(node.server and LABEL_KUBERNETES_ATTEMPT in node.server.labels for node in planes)
    running = oldest(tags) if is_own else newest(tags)
    desired = report.recorded and parse(report.recorded.kubernetes_version)
    if not (running and desired) or running.numbers <= desired.numbers:
        return None
    command = set_command("kubernetesVersion", str(running))
    if running.series == desired.series:
        return f"to keep {running}, run {command}, then {_UPDATE}. {_downgrade(str(desired))}"
    return f"Kubernetes cannot be downgraded. Run {command}, then {_UPDATE}"


def talos_fix(survey: Survey, report: NodeReport) -> str | None:
    """Return the fix if an update alone would downgrade Talos, or would be rejected."""
    recorded = report.recorded
    running = report.observed.talos_version
    if not (recorded and recorded.wanted and running):
        return None
    desired = recorded.wanted.talos_version
    running_version = parse_talos(running)
    desired_version = parse_talos(desired)
    if not (running_version and desired_version):
        return None
    keep = f"to keep {running}, run {set_command('talosVersion', running)}, then {_UPDATE}"
    if not talos_step_problem(running, desired, runs_etcd=report.observed.is_control_plane):
        is_downgrade = running_version.numbers > desired_version.numbers
        if recorded.is_talos_chosen:
            return f"{keep}. {_downgrade(desired)}" if is_downgrade else None
        verb = "downgrade" if is_downgrade else "return"
        return f"{keep}. To {verb} to {desired}, set talosVersion to {desired} instead"
    if not is_replaceable(survey, report):
        return keep
    return (
        f"{keep}. To return to {desired}, run `oxide replace {report.name}`, which erases the disk"
    )


def _downgrade(desired: str) -> str:
    return f"To downgrade to {desired}, run only the last command"
