"""Delete the credentials and etcd snapshots that a killed run has left on this machine."""

import json
import os
import re
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path

from oxide_components.cluster.state.records import OxideRecord
from oxide_components.cluster.state.state import State
from oxide_components.common.process.private_files import remove_abandoned
from oxide_components.errors import listed
from oxide_components.settings.schema.settings import BackupSettings


def remove_leftovers(state: State, *, quietly: bool = False) -> None:
    """Delete the temporary files of earlier runs on this machine. Needs `--show-secrets`."""
    parents = {tempfile.gettempdir(), ".", BackupSettings().directory}
    named = {resource.read_as(OxideRecord).snapshot_directory for resource in state.resources}
    parents |= named - {""}
    removed = [*remove_abandoned(parent) for parent in sorted(parents)]
    removed += _remove_credentials(json.dumps(state.export))
    if removed and not quietly:
        print(
            f"deleted temporary files of earlier runs: {listed([*map(str, removed)])}", flush=True
        )


def _remove_credentials(state: str) -> list[Path]:
    """
    Delete the temporary kubeconfig and talosconfig files of this stack's clusters, and return their
    paths. `state` is the exported state as JSON.

    Files of other clusters are kept. These files are not locked while in use, so a run on another
    stack may still need them.
    """
    temporary = Path(tempfile.gettempdir())
    removed = []
    # Pulumi's Kubernetes provider leaves a kubeconfig file behind in each run.
    for file in temporary.glob("kubeconfig*"):
        with suppress(OSError):
            if re.fullmatch("kubeconfig[0-9]{6,}", file.name) and _belongs_to(state, file):
                file.unlink()
                removed.append(file)
    # Oxide 0.3.0 and older left these directories behind when a run was killed.
    for file in temporary.glob(f"oxide-{'[a-z0-9_]' * 8}/talosconfig"):
        with suppress(OSError):
            names = os.listdir(file.parent)
            is_ours = all(re.fullmatch("talosconfig|tmp.{8}", name) for name in names)
            if is_ours and _belongs_to(state, file):
                shutil.rmtree(file.parent)
                removed.append(file.parent)
    return removed


def _belongs_to(state: str, file: Path) -> bool:
    """Return whether a talosconfig or kubeconfig file has a CA certificate from this state."""
    text = file.read_text(errors="replace")
    authority = re.search(r"\b(?:ca|certificate-authority-data): ([\w+/=]{8,})", text)
    return authority is not None and authority[1] in state
