"""Delete the credentials and etcd snapshots that a killed run has left on this machine."""

import json
import os
import re
import shutil
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from oxide_components.commands.state.deployment import resources_of
from oxide_components.common.process.private_files import remove_abandoned
from oxide_components.errors import listed
from oxide_components.settings.schema.settings import BackupSettings


def remove_leftovers(deployment: Mapping[str, Any], *, quietly: bool = False) -> None:
    """
    Delete the temporary files that earlier runs have left on this machine. `deployment` is the
    stack's state, exported with `--show-secrets`.
    """
    inputs = (resource.get("inputs") or {} for resource in resources_of(deployment))
    named = (values.get("etcd_snapshot_directory") for values in inputs)
    parents = {tempfile.gettempdir(), ".", BackupSettings().directory}
    parents |= {directory for directory in named if isinstance(directory, str) and directory}
    removed = [directory for parent in sorted(parents) for directory in remove_abandoned(parent)]
    removed += _remove_credentials(json.dumps(deployment))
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
