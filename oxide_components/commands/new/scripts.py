"""Writes the scripts in a project's `bin/`, unless the user has edited them."""

import os
import re
from codecs import BOM_UTF8
from difflib import unified_diff
from hashlib import sha256
from pathlib import Path
from typing import Final

from oxide_components.common.process.atomic_files import NewFile, write_files
from oxide_components.messages.redaction import SECRET_TEXT, without_credentials

RELEASED: Final = frozenset(
    {
        "3221e9cdf5b25d73d49b85859e1267ffc66293c9e3a71bea70d66202a53c142f",
        "3a28d895f5200fb24625b69bfe2bd43d8954af1e118295dac9c93095c417361e",
        "49dbb12e7d8af573efe26e04d37ba5e382696eb7aaa36cc0c6274e08bb6447cc",
        "85dc163526b6d784e7af617926705e03d065910eb1f9273c04912bc086de8a56",
        "9505bb596a9837d09c65746e783870ff6dc55ac95fad94afb9bc7641d3cd244a",
        "9d4e8d270d55d0b3d98636b1f74b6bf70d4ebdc5541078f0d3bf8996ad274178",
        "fb89ab2cd03f0a9686c2d583a7b628e3bb19d322ca304822365b2afbcbd65b98",
    }
)
"""The SHA-256 digests of the scripts that releases wrote, or showed in their manuals."""

_SECRET_VARIABLE: Final = re.compile(r"((?:TOKEN|PASS|SECRET|KEY)\w{0,40}:?=).+", re.IGNORECASE)
_SHOWN_LINES: Final = 60


class Script:
    """A script in a project, compared with its original in the template."""

    def __init__(self, path: Path, original: Path) -> None:
        self.path = path
        self._wanted = original.read_bytes()
        self._content = path.read_bytes() if path.is_file() else b""

    @property
    def is_current(self) -> bool:
        return self._content == self._wanted and os.access(self.path, os.X_OK)

    @property
    def is_edited(self) -> bool:
        content = _normalized(self._content)
        is_ours = content == self._wanted or sha256(content).hexdigest() in RELEASED
        return os.path.lexists(self.path) and not is_ours

    @property
    def replacement(self) -> NewFile:
        return NewFile(self.path, self._wanted, 0o755)

    def difference(self) -> str:
        """Return a diff from the original to the user's script, without credentials."""
        if not self.path.is_file() or b"\0" in self._content:
            return f"{self.path.name} is not a text file."
        ours = self._wanted.decode().splitlines()
        theirs = _normalized(self._content).decode(errors="replace").splitlines()
        lines = list(unified_diff(ours, theirs, "Oxide's", "yours", n=1, lineterm=""))
        if len(lines) > _SHOWN_LINES:
            lines[_SHOWN_LINES:] = ["..."]
        return without_credentials(_SECRET_VARIABLE.sub(rf"\1{SECRET_TEXT}", "\n".join(lines)))


def update_scripts(project: Path, template: Path) -> None:
    """Replace all outdated scripts or none, because one calls the other."""
    # The plugin's script comes first: the old `oxide` works with it.
    originals = sorted((template / "bin").iterdir(), reverse=True)
    scripts = [Script(project / "bin" / original.name, original) for original in originals]
    outdated = [script for script in scripts if script.path.exists() and not script.is_current]
    edited = [script for script in outdated if script.is_edited]
    for script in edited:
        file = script.path
        print(f"warning: the scripts in {file.parent} stay, because {file.name} was edited:")
        print(script.difference())
    if not edited:
        write_files([script.replacement for script in outdated])


def _normalized(content: bytes) -> bytes:
    """Undo what editors and Git do to a pasted script."""
    lines = content.removeprefix(BOM_UTF8).strip().splitlines()
    return b"".join(line.rstrip() + b"\n" for line in lines)
