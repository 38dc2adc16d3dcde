"""The current code parses a release's settings as that release did."""

import json
from ipaddress import ip_network
from typing import Any

import pytest

from oxide_components.common.formats import go_yaml
from oxide_components.errors import ConfigError
from tests.support.released import VERSIONS, settings_files
from tests.support.released_settings import parse_setting

REFUSED = object()

_SYSCTL = "machine:\n  sysctls:\n    a:"
_OLDER_CSI = {"version": "2.22.1"}

CORRECTED: list[tuple[str, str, Any, Any]] = [
    ("an empty value is none", "clusterName", "null", "demo"),
    ("no image can be meant", "talos.image", "0", REFUSED),
    ("no image can be meant", "talos.image", "-1", REFUSED),
    ("no image can be meant", "talos.image", "1.5", REFUSED),
    ("no image can be meant", "talos.image", "true", REFUSED),
    ("an extension is there once", "talos.extensions", ["siderolabs/a"] * 2, ["siderolabs/a"]),
    (
        "Talos took these texts for numbers",
        "talos.patches.all",
        [{"machine": {"sysctls": {"a": "1e3", "b": "0o17", "c": "08"}}}],
        [f"{_SYSCTL} '1e3'\n    b: '0o17'\n    c: '08'\n"],
    ),
    (
        "Talos refused a slash behind a backslash",
        "talos.patches.all",
        ['{"machine":{"sysctls":{"a":"b\\/c"}}}'],
        [f"{_SYSCTL} b/c\n"],
    ),
    (
        "Talos took the blank of a web page for a letter",
        "talos.patches.all",
        [f"{_SYSCTL}\u00a0b\n"],
        [f"{_SYSCTL} b\n"],
    ),
    (
        "Talos refused a key that is there twice",
        "talos.patches.all",
        ["machine: {env: {a: b}, env: {c: d}}"],
        REFUSED,
    ),
    *(
        ("the default has moved on", "addons", {"csi": {"version": version}}, {"csi": _OLDER_CSI})
        for version in ("2.22.1", "v2.22.1")
    ),
    ("a shell expands it", "backup.directory", "$HOME/x", "/home/me/x"),
    ("a shell takes them away", "backup.directory", "'x'", "x"),
    ("it is the address of a path", "backup.directory", "file://x", "x"),
    (
        "no folder ends its snapshots' names",
        "backup.restoreFrom",
        "s3://b/prod/latest/",
        "s3://b/prod/latest",
    ),
    ("no bucket has an empty name", "backup.restoreFrom", "s3:///b/x", "s3://b/x"),
]
"""Values that a release misread: the reason, the setting, the value, and its current meaning."""


def _distinct_rows() -> list[tuple[Any, ...]]:
    """Most rows are the same in all releases. Return each once, with the first release."""
    rows: dict[str, tuple[Any, ...]] = {}
    for version in VERSIONS:
        for row in json.loads(settings_files(version)[-1].read_text()):
            path, raw_value, *canonical = row
            rows.setdefault(
                json.dumps(row), (version, path, raw_value, *(canonical or [raw_value]))
            )
    return list(rows.values())


@pytest.mark.parametrize(("version", "path", "raw_value", "released"), _distinct_rows())
def test_a_setting_parses_as_it_did_in_each_release(
    version: str, path: str, raw_value: Any, released: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", "/home/me")
    try:
        current = parse_setting(path, raw_value)
    except ConfigError:
        current = REFUSED
    corrected = [corrected for _, *setting, corrected in CORRECTED if setting == [path, raw_value]]
    assert _normalized(current) == _normalized(corrected[0] if corrected else released)


def _normalized(value: Any) -> Any:
    """Normalize a value as its consumer does: parse patches like Talos, and strip whitespace."""
    if isinstance(value, dict):
        return {key: _normalized(child) for key, child in value.items()}
    if isinstance(value, list):
        return [_normalized(child) for child in value]
    if isinstance(value, str) and "machine:" in value:
        return go_yaml.load_all(value)
    if isinstance(value, str) and value.startswith("::ffff:"):
        # Python versions spell IPv4-mapped addresses differently.
        return ip_network(value)
    return value.strip() if isinstance(value, str) else value
