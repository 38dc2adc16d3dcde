"""Starts a stack file with the settings that each user should review."""

from pathlib import Path
from typing import Any, Final

from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import OxideError
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY

from .config_paths import short_key
from .first_settings import first_settings

COMMENTS: Final = {
    "location": "Hetzner location. The control planes cannot move after the first `pulumi up`.",
    "controlPlanes": "An odd number. 3 survive the loss of one server; 1 is enough to try it out.",
    "controlPlaneServerType": "You can change the size later, but not between x86 and Arm (cax).",
    "workers": "You can scale at any time. With 0, pods run on the control planes.",
    "workerServerType": "A later change drains and restarts the workers one at a time.",
    "fallbackServerTypes": "Ordered only if Hetzner refuses a type above, and billed at their own price.",
    "adminCidrs": "List of CIDRs that can reach the APIs. Empty: your IP address at the first `pulumi up`.",
    "talosVersion": "`bin/oxide docs docs/configuration.md` explains the settings below, and all others.",
}


def stack_file(directory: Path, stack: str) -> Path:
    return directory / f"Pulumi.{stack.rpartition('/')[2]}.yaml"


def start_stack_file(file: Path, project: str) -> None:
    """Write comments and defaults, unless the file exists. Pulumi then sets the other values."""
    if file.exists():
        return
    # Pulumi fills in or removes these keys. It would append missing ones below `config`, where a
    # setting that the user adds at the end would then be invalid YAML.
    lines = ['secretsprovider: ""', 'encryptedkey: ""', 'encryptionsalt: ""', "config:"]
    for key, comment in COMMENTS.items():
        default = first_settings({}).get(key, SETTINGS_BY_KEY[key].default)
        value = "[]" if default == () else default or '""'
        # Pulumi drops a comment behind a value if the value becomes a list.
        lines += [f"  # {comment}", f"  {project}:{key}: {value}"]
    file.write_text("\n".join(lines) + "\n")


def existing_config(file: Path, project: str) -> dict[str, Any]:
    if not file.exists():
        return {}
    try:
        config = dict(value_at(go_yaml.load(file.read_bytes()), "config") or {})
    except go_yaml.YAMLError, TypeError, ValueError:
        raise OxideError(f"{file} is not a valid stack file; correct or remove it") from None
    return {short_key(str(key), project): value for key, value in config.items() if value != ""}
