"""Reports volumes that are not attached where their VolumeAttachments say."""

from collections.abc import Iterator

from oxide_components.cluster.storage.attachments import PAGE, misplacement_of, other_user
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.commands.findings.finding import Finding, Severity


def attachment_findings(comparison: Comparison) -> Iterator[Finding]:
    for volume in comparison.hetzner.volumes.values():
        if misplacement := misplacement_of(comparison, volume):
            server = comparison.hetzner.server_of(volume)
            actual = f"is attached to {server.name}" if server else "is not attached"
            node = misplacement.expected_node
            expected = f"on {node}" if node else "to be detached"
            step = f"run `{comparison.command}` ({PAGE})"
            if user := other_user(comparison, volume):
                step = f"{user} may use the volume. Unmount and detach it there, then {step}"
            yield Finding(
                misplacement.subject,
                f"its volume {volume.id} {actual}, but Kubernetes expects it {expected}",
                step,
                Severity.PROBLEM if node else Severity.WARNING,
            )
