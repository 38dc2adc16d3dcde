"""Validates `hetznerLabels`, of the cluster and of a pool."""

from collections.abc import Iterator, Mapping
from typing import Final

from oxide_components.common.facts.kubernetes_labels import (
    MAX_NAME_LENGTH,
    is_label_value,
    qualified_name_problem,
)
from oxide_components.common.facts.naming import is_reserved_label
from oxide_components.errors import Problem
from oxide_components.messages.config_commands import inside
from oxide_components.messages.redaction import show

_HETZNER_PREFIX: Final = "hetzner.cloud/"

_NAME: Final = (
    f"at most {MAX_NAME_LENGTH} letters, digits, '-', '_' or '.', with a letter or digit at both "
    "ends"
)


def hetzner_label_problems(path: str, labels: Mapping[str, str]) -> Iterator[Problem]:
    """Yield an error for each invalid or reserved label. Hetzner uses Kubernetes' syntax."""
    for key, value in labels.items():
        setting = inside(path, key)
        if qualified_name_problem(key):
            reason = (
                f"is not a Hetzner label key: {_NAME}, optionally after a lowercase DNS name and "
                "'/'"
            )
            yield Problem(setting, show(key), reason, "rename the label")
        elif key.startswith(_HETZNER_PREFIX):
            reason = f"has the prefix {_HETZNER_PREFIX}, which Hetzner reserves"
            yield Problem(setting, show(key), reason, "use a different prefix")
        elif is_reserved_label(key):
            reason = "is reserved, because Oxide sets this label or finds resources by it"
            fix = f"use a different key, such as example.com/{key.rpartition('/')[2]}"
            yield Problem(setting, show(key), reason, fix, fix_without_keys="use a different key")
        elif not is_label_value(value):
            reason = f"is not a Hetzner label value: {_NAME}"
            yield Problem(setting, show(value), reason, "change the value")
