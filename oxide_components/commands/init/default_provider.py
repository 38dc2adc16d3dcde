"""Disables the default Kubernetes provider, which uses whichever cluster the shell points to."""

import json
from copy import deepcopy
from pathlib import Path
from typing import Any, Final

from oxide_components.cluster.state.records import KubernetesProviderRecord
from oxide_components.commands.state.stack import PulumiCli, exported
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.project_file import (
    DISABLED_PROVIDERS,
    disabled_providers,
    includes_kubernetes,
)
from oxide_components.errors import OxideError, listed

from .project_text import Addition, edited

_ENTRY: Final = f"{DISABLED_PROVIDERS}: {{value: [kubernetes]}}"


def without_default_provider(file: Path, content: bytes) -> bytes:
    """Return the project file's content with the entry, or warn and return it unchanged."""
    project = go_yaml.load_all(content)[0]
    if includes_kubernetes(disabled_providers(project)):
        return content
    try:
        _check_unused(file, project)
        return _with_entry(file, content, project)
    except OxideError as error:
        print(
            "warning: a Kubernetes object without a provider goes to whichever cluster your shell "
            f"uses. {file} does not prevent that yet, because {error}. Give such objects a provider "
            "first (docs/project.md#disabling-the-default-kubernetes-provider). Then add this "
            f"under `config`:\n  {_ENTRY}"
        )
        return content


def _check_unused(file: Path, project: dict[str, Any]) -> None:
    """Raise unless no stack has the default provider. A new provider can replace its objects."""
    try:
        stacks = [stack["name"] for stack in json.loads(PulumiCli(None).read("stack", "ls", "-j"))]
        users = list(filter(_has_default_provider, stacks))
    except OxideError as error:
        raise OxideError(f"the stacks cannot be read: {str(error).rstrip('.')}") from None
    if users:
        raise OxideError(f"the default provider has objects in {listed(users)}")
    directory = file.parent / str(project.get("stackConfigDir") or "")
    configured = {path.stem.removeprefix("Pulumi.") for path in directory.glob("Pulumi.*.*")}
    if unknown := configured - {stack.rpartition("/")[2] for stack in stacks}:
        raise OxideError(f"the current backend has no state for {listed(sorted(unknown))}")


def _has_default_provider(stack: str) -> bool:
    providers = exported(PulumiCli(stack)).of(KubernetesProviderRecord)
    return any(provider.name.partition("_")[0] == "default" for provider in providers)


def _with_entry(file: Path, content: bytes, project: dict[str, Any]) -> bytes:
    expected = deepcopy(project)
    config = expected["config"] = expected.get("config") or {}
    result = None
    if isinstance(config, dict):
        entry = config.setdefault(DISABLED_PROVIDERS, {"value": []})
        path = ["config", DISABLED_PROVIDERS, *(["value"] if isinstance(entry, dict) else [])]
        disabled_providers(expected).append("kubernetes")
        addition = Addition(path, ["kubernetes"], expected)
        result = edited(content, addition, is_json=file.suffix == ".json")
    if result is None:
        raise OxideError("its config cannot be edited safely")
    return result
