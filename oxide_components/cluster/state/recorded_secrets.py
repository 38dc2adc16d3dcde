"""Finds the secret and the plain strings in a state from `pulumi stack export --show-secrets`."""

import json
import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from oxide_components.common.formats import go_yaml
from oxide_components.engine.compression import unpack

from .records import ConfigCheckRecord, IdentityRecord
from .resource import RecordedResource, is_secret, secret_value
from .resource_types import TYPE_PREFIX
from .secret_strings import credentials_in
from .state import State

_GENERATED: Final = re.compile(
    r"kubeconfig|talosconfig|machine_?configuration|userData"
    r"|/(?:join|node_profiles|expected|cluster\.json|secretKeyRef|existingSecret)/"
    r"|tolerations/(?:key|operator|effect)/|/storageClasses/(?:name|reclaimPolicy)/"
    r"|/(?:in|out)puts/(?:__inputs|history|objects|crds)/",
    re.IGNORECASE,
)
"""Properties that are secret as a whole, but consist mostly of addresses, names and defaults."""


class _Leaf(NamedTuple):
    path: str
    """The keys, each between slashes."""
    text: str
    is_secret: bool


def recorded_secrets(state: State) -> set[str]:
    secrets = set(secret_patches(state))
    generated_lines = set()
    for leaf in {leaf for leaf in _leaves(state.export) if leaf.is_secret}:
        if _GENERATED.search(leaf.path):
            text = f"{leaf.path.split('/')[-2]}: {unpack(leaf.text)}"
            generated_lines.update(text.replace(r"\n", "\n").splitlines())
        else:
            secrets.add(leaf.text)
    return secrets.union(*map(credentials_in, generated_lines))


def secret_patches(state: State) -> Iterator[str]:
    """Yield the last update's secret patches, and the values of its partly secret patches."""
    for check in (*state.of(IdentityRecord), *state.of(ConfigCheckRecord)):
        for profile in json.loads(unpack(check.node_profiles or "[]")):
            for patch in profile["patches"]:
                if patch["is_secret"]:
                    yield patch["text"]
                elif patch.get("has_secret_values"):
                    yield from go_yaml.values(patch["text"])


def recorded_plain_values(state: State) -> set[str]:
    """Return names, IDs, addresses and versions."""
    leaves = _leaves([*map(_public_properties, state.resources)])
    return {leaf.text for leaf in leaves if not leaf.is_secret}


def _public_properties(resource: RecordedResource) -> list[Any]:
    """
    Return the properties of a resource that need no masking.

    Errors can quote a secret, and a Helm value may have been plain in the last update.
    """
    inputs = resource.marked_inputs
    name = resource.urn.rpartition("::")[2]
    if resource.type.startswith(("hcloud:", TYPE_PREFIX)):
        return [name, inputs]
    return [name, *map(inputs.get, ("name", "namespace", "metadata", "chart"))]


def _leaves(value: Any, path: str = "/", *, in_secret: bool = False) -> Iterator[_Leaf]:
    if is_secret(value):
        yield from _leaves(secret_value(value), path, in_secret=True)
    elif isinstance(value, dict):
        for key, entry in value.items():
            yield from _leaves(entry, f"{path}{key}/", in_secret=in_secret)
    elif isinstance(value, list):
        for entry in value:
            yield from _leaves(entry, path, in_secret=in_secret)
    elif isinstance(value, str | int):
        yield _Leaf(path, str(value), in_secret)
