"""Validates stack files as an editor does."""

import json
from typing import Any

from jsonschema import Draft7Validator

from oxide_components.commands.stack_schema import stack_schema

SCHEMA = json.loads(json.dumps(stack_schema("prod")))


def stack_file(path: str, value: Any) -> dict[str, Any]:
    """Return the content of a stack file with one setting, such as `workerPools[].count`."""
    for key in reversed(f"prod:{path}".split(".")):
        value = {key.removesuffix("[]"): [value] if key.endswith("[]") else value}
    return {"config": value}


def schema_errors(schema: dict[str, Any], stack_file: object) -> list[str]:
    """Return the messages about a stack file's content."""
    return [error.message for error in Draft7Validator(schema).iter_errors(stack_file)]
