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

_OTHERS = {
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


class _SilentHetzner(Hetzner):
    def look(self, wanted: Any, _earlier: object = None) -> Catalogue | None:
        """
        Return no result, so that the cluster may exist and have settings that a new one cannot.
        """
        return None


def meaning(path: str, given: Any) -> Any:
    """Parse a setting and return its canonical form. A structure may also be given as a string."""
    stack = json.loads(json.dumps(_OTHERS))
    *groups, key = path.split(".")
    place = stack
    for group in groups:
        place = place.setdefault(group, {})
    place[key] = given
    # The engine passes strings, and structures as JSON.
    texts = {name: one if isinstance(one, str) else json.dumps(one) for name, one in stack.items()}
    found: Any = ClusterConfig.parse(
        texts, secret_keys=["backup"], stack="demo", hetzner=_SilentHetzner(token="")
    )
    for part in path.split("."):
        kind = Settings if isinstance(found, ClusterConfig) else type(found)
        name = next(one.name for one in settings_of(kind) if one.key == part)
        found = getattr(found, name)
    return _clean(found)


def _clean(value: Any) -> Any:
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
            one.key: _clean(getattr(value, one.name))
            for one in settings_of(type(value))
            if getattr(value, one.name) != one.default
        }
    if isinstance(value, Mapping):
        return {key: _clean(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return [_clean(one) for one in value]
    return value if isinstance(value, int | float | None) else str(value)


if __name__ == "__main__":
    version = sys.argv[1]
    # The same fake home directory as in the tests.
    os.environ["HOME"] = "/home/me"
    files = settings_files(version)
    asked = [row[:2] for file in files for row in json.loads(file.read_text())]
    rows = {}
    for path, given in asked:
        with suppress(ConfigError):
            clean = meaning(path, given)
            row = [path, given] if clean == given else [path, given, clean]
            rows[json.dumps([path, given])] = json.dumps(row)
    text = "[\n" + ",\n".join(rows.values()) + "\n]\n"
    if text != files[-1].read_text():
        golden(version, "settings").write_text(text)
