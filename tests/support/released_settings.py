"""
Records how a release parses a stack's settings.

Each row of a release's golden file has a setting's path, the raw value, and the parsed value in
canonical form if it differs. A new release is run on the rows of all earlier releases. Rows added
to its file need no canonical form, and rows that it rejects are dropped.
"""

import json
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import is_dataclass, replace
from typing import Any

from oxide_components.errors import ConfigError
from oxide_components.settings.catalogue import Catalogue, Hetzner
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.declaration import settings_of
from oxide_components.settings.schema.settings import ExtraRule, Settings
from tests.support.released import golden, settings_files

_PREREQUISITES = {
    "addons": {"cloudController": True},
    "backup": {
        "bucket": {
            "endpoint": "https://fsn1.your-objectstorage.com",
            "bucket": "etcd",
            "accessKey": "a",
            "secretKey": "s",
            "agePublicKey": "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p",
        }
    },
}
"""Other settings that some settings require."""


class _UnreachableHetzner(Hetzner):
    def look(self, wanted: Any, _earlier: object = None) -> Catalogue | None:
        """
        Return no result, so that the cluster may exist and have settings that a new one cannot.
        """
        return None


def parse_setting(path: str, raw_value: Any) -> Any:
    """Parse a setting and return its canonical form. A structure may also be given as a string."""
    stack = json.loads(json.dumps(_PREREQUISITES))
    *groups, key = path.split(".")
    mapping = stack
    for group in groups:
        mapping = mapping.setdefault(group, {})
    mapping[key] = raw_value
    # The engine passes strings, and structures as JSON.
    texts = {
        name: value if isinstance(value, str) else json.dumps(value)
        for name, value in stack.items()
    }
    parsed: Any = ClusterConfig.parse(
        texts, secret_keys=["backup"], stack="demo", hetzner=_UnreachableHetzner(token="")
    )
    for part in path.split("."):
        kind = Settings if isinstance(parsed, ClusterConfig) else type(parsed)
        name = next(setting.name for setting in settings_of(kind) if setting.key == part)
        parsed = getattr(parsed, name)
    return _canonical(parsed)


def _canonical(value: Any) -> Any:
    if isinstance(value, ExtraRule):
        # Compare the normalized CIDRs that Hetzner receives, regardless of the setting's spelling.
        sent = value.rule
        value = replace(
            value,
            source_cidrs=sent.source_ips or None,
            destination_cidrs=sent.destination_ips or None,
        )
    if is_dataclass(value):
        return {
            setting.key: _canonical(getattr(value, setting.name))
            for setting in settings_of(type(value))
            if getattr(value, setting.name) != setting.default
        }
    if isinstance(value, Mapping):
        return {key: _canonical(child) for key, child in value.items()}
    if isinstance(value, list | tuple):
        return [_canonical(child) for child in value]
    return value if isinstance(value, int | float | None) else str(value)


if __name__ == "__main__":
    version = sys.argv[1]
    # The same fake home directory as in the tests.
    os.environ["HOME"] = "/home/me"
    files = settings_files(version)
    cases = [row[:2] for file in files for row in json.loads(file.read_text())]
    rows = {}
    for path, raw_value in cases:
        with suppress(ConfigError):
            canonical = parse_setting(path, raw_value)
            row = [path, raw_value] if canonical == raw_value else [path, raw_value, canonical]
            rows[json.dumps([path, raw_value])] = json.dumps(row)
    text = "[\n" + ",\n".join(rows.values()) + "\n]\n"
    if text != files[-1].read_text():
        golden(version, "settings").write_text(text)
