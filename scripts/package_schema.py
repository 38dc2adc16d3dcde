"""
Writes the golden file of the schema from which Pulumi generates SDKs in other languages.

Run it after an intended change, such as a new setting:

    .venv/bin/python -m scripts.package_schema
"""

import json
from pathlib import Path
from typing import Any

from oxide_components.programs.languages import package_schema

GOLDEN = Path(__file__).parents[1] / "tests" / "golden" / "schema.json"
SCHEMA = package_schema("0.1.0")


def without_texts(value: Any) -> Any:
    """The schema without its descriptions."""
    if isinstance(value, dict):
        return {k: without_texts(v) for k, v in value.items() if k != "description" or v == {}}
    return [without_texts(entry) for entry in value] if isinstance(value, list) else value


if __name__ == "__main__":
    GOLDEN.write_text(f"{json.dumps(without_texts(SCHEMA), indent=1)}\n")
