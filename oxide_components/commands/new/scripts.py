"""Updates the scripts in a project's `bin/`, unless the user has edited them."""

from hashlib import sha256
from pathlib import Path
from typing import Final

RELEASED: Final = frozenset(
    {
        "3a28d895f5200fb24625b69bfe2bd43d8954af1e118295dac9c93095c417361e",
        "49dbb12e7d8af573efe26e04d37ba5e382696eb7aaa36cc0c6274e08bb6447cc",
        "9505bb596a9837d09c65746e783870ff6dc55ac95fad94afb9bc7641d3cd244a",
        "9d4e8d270d55d0b3d98636b1f74b6bf70d4ebdc5541078f0d3bf8996ad274178",
    }
)
"""The SHA-256 digests of the scripts that earlier releases wrote."""


def update_scripts(project: Path, template: Path) -> None:
    """Replace all outdated scripts or none, because one calls the other."""
    scripts = {project / "bin" / one.name: one.read_bytes() for one in (template / "bin").iterdir()}
    outdated = [file for file in scripts if file.exists() and file.read_bytes() != scripts[file]]
    for file in outdated:
        if sha256(file.read_bytes()).hexdigest() not in RELEASED:
            print(f"warning: the scripts in {file.parent} stay, because {file.name} was edited")
            return
    # The plugin's script comes first: the old `oxide` works with it.
    for file in sorted(outdated, reverse=True):
        pending = file.with_suffix(".new")
        pending.write_bytes(scripts[file])
        pending.chmod(0o755)
        pending.replace(file)
