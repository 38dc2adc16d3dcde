"""The config of a stack that does not exist yet."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final, Self

from oxide_components.messages.redaction import without_credentials
from oxide_components.settings.schema.declaration import SECRET
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY

from .config_paths import top_key
from .first_settings import first_settings

_SECRET_NAME: Final = re.compile(
    r"(?:passw(?:or)?d|passphrase|token|(?<!existing)secret|credentials|\bauth|psk"
    r"|(?:secret|access|api|private|auth|ca\.|tls\.|server\.|client\.)[_-]?key)"
    r"""["'\]]* *[:=](?! *(?:true|false)\b)|PRIVATE KEY""",
    re.IGNORECASE,
)
"""Matches the name of a credential before its value, also inside a patch or JSON."""


@dataclass(frozen=True, kw_only=True, repr=False)
class Draft:
    """The names and values of a new stack. Its keys omit the project's prefix."""

    directory: Path
    project: str
    stack: str
    """The stack's name without an organization."""
    given: Mapping[str, str]
    """The user's flags and answers, by config path."""
    existing: Mapping[str, Any] = frozendict()
    """The config in a stack file that `--force` has found."""

    @property
    def values(self) -> dict[str, str]:
        """All values to store, by config path."""
        return first_settings(self.given)

    @property
    def secrets(self) -> dict[str, str]:
        return {path: value for path, value in self.given.items() if _is_secret(path, value)}

    def has(self, key: str) -> bool:
        return key in self.existing or key in map(top_key, self.given)

    def with_values(self, values: Mapping[str, str]) -> Self:
        return replace(self, given={**self.given, **values})


def _is_secret(path: str, value: str) -> bool:
    setting = SETTINGS_BY_KEY.get(top_key(path))
    if not value or (setting and SECRET not in setting.notes):
        return False
    return bool(_SECRET_NAME.search(f"{path}={value}")) or without_credentials(value) != value
