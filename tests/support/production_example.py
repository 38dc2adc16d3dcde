"""The settings of examples/production, including those that its README's commands add."""

import re
from typing import Any

import pyrage
import yaml

from tests.support import ROOT
from tests.support.stack_values import raw

FOLDER = ROOT / "examples" / "production"


def readme() -> str:
    """The README, with a valid key in place of its placeholder."""
    key = pyrage.x25519.Identity.generate().to_public()
    return (FOLDER / "README.md").read_text().replace("age1...", str(key))


def settings() -> dict[str, str]:
    """The settings as Pulumi passes them."""
    config = yaml.safe_load((FOLDER / "Pulumi.prod.yaml").read_text())["config"]
    values: dict[str, Any] = {key.partition(":")[2]: value for key, value in config.items()}
    commands = re.findall(r"config set (?:--path )?(\w[\w.]+) (?:--secret )?(\S+)", readme())
    for path, value in commands:
        *parents, key = path.split(".")
        mapping = values
        for parent in parents:
            mapping = mapping[parent]
        mapping[key] = value
    return raw(values)
