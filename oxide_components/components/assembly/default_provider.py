"""Warns if a stack's config enables the default Kubernetes provider that its project disables."""

import json
import shlex
from collections.abc import Iterator
from pathlib import Path

import pulumi

from oxide_components.common.formats.project_file import (
    DISABLED_PROVIDERS,
    disabled_providers,
    find_project_file,
    includes_kubernetes,
    read_project,
)
from oxide_components.errors import WARNING, Problem
from oxide_components.settings.policy import never_failing


@never_failing()
def default_provider_warnings() -> Iterator[Problem]:
    namespace, _, key = DISABLED_PROVIDERS.partition(":")
    disabled = pulumi.Config(namespace).get_object(key)
    if disabled is None or includes_kubernetes(disabled):
        return
    file = find_project_file(Path.cwd())
    if file and includes_kubernetes(disabled_providers(read_project(file))):
        reason = (
            f"replaces the list in {file.name}, so a Kubernetes object without a provider goes to "
            "whichever cluster your shell uses"
        )
        value = shlex.quote(json.dumps([*disabled, "kubernetes"]))
        fix = f"unless you need that, run `pulumi config set {DISABLED_PROVIDERS} {value}`"
        yield Problem(key, json.dumps(disabled), reason, fix, level=WARNING, namespace=namespace)
