"""Reads the secrets of a stack, so that the command can mask them."""

import json
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from oxide_components.clients.pulumi_errors import PASSPHRASE, PulumiError
from oxide_components.cluster.state.recorded_secrets import recorded_plain_values, recorded_secrets
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.cluster.state.secret_strings import parts_of, random_words
from oxide_components.commands.output.streams import allow, hide
from oxide_components.common.formats.patch_text import patch_text
from oxide_components.components.machine_config.dry_run import strings_in
from oxide_components.settings.cilium_values import cilium_values
from oxide_components.settings.schema.charts import CiliumModes

from .stack import PulumiCli, initial_state, stack_config

_NODE_NAMES: Final = ("node_name", "public_address", "private_address")
_VARIABLES: Final = (
    "HCLOUD_TOKEN",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "PULUMI_ACCESS_TOKEN",
    PASSPHRASE,
)


@dataclass(frozen=True, repr=False)
class StackSecrets:
    """
    The strings in a stack's secret config values, split into encrypted and unencrypted strings. A
    config object is secret as a whole if any value in it is encrypted, so it can contain both
    kinds.
    """

    encrypted: frozenset[str]
    plain: frozenset[str]
    """
    The unencrypted strings inside config objects that also contain encrypted values. A Pulumi
    program cannot tell the two apart, because Pulumi marks only whole config keys as secret.
    """

    def with_marked(self, marked: Iterable[str]) -> frozenset[str]:
        """
        Return all strings that must be masked: the encrypted strings, and those in `marked`.

        `marked` holds the strings that the program treats as secret. A string in `marked` is not
        masked if the stack's configuration stores it unencrypted.
        """
        plain = {*self.plain, *map(patch_text, self.plain)}
        return self.encrypted.union(value for value in marked if value not in plain)


def hide_stack_secrets(pulumi: PulumiCli, *, needs_config: bool) -> None:
    """Mask the secrets of the config, the state and the environment in all further output."""
    secrets = _with_parts(os.getenv(name, "") for name in _VARIABLES)
    hide(secrets)
    state = initial_state(pulumi)
    plain = recorded_plain_values(state) | _own_helm_values()
    try:
        configured = stack_secrets(pulumi)
        entries = stack_config(pulumi)
        secrets |= _with_parts([*configured.encrypted, *strings_in(entries.get("hcloud:token"))])
        plain_entries = [entry for entry in entries.values() if not entry.get("secret")]
        plain |= _with_parts([*configured.plain, *strings_in(plain_entries)])
    except PulumiError:
        if needs_config:
            raise
    finally:
        # The state encrypts whole properties, with the plain values in them. A generated key stays
        # secret even if the stack also has it in plain text.
        plain = {value for value in plain if not random_words(value)}
        secrets |= _with_parts(recorded_secrets(state)) - plain
        hide(secrets)
    allow(plain - secrets)
    for node in state.of(ResourceType.NODE, ResourceType.NODE_CONFIG):
        allow(strings_in([node.marked_inputs.get(key) for key in _NODE_NAMES]))


def _with_parts(texts: Iterable[str]) -> set[str]:
    return {*parts_of(text) for text in texts}


def _own_helm_values() -> set[str]:
    """Return Oxide's values for Cilium, which the state encrypts together with the user's."""
    modes = CiliumModes(encryption="wireguard")
    values = cilium_values(
        control_plane_count=1, worker_count=1, network_cidr="", pod_cidr="", modes=modes
    )
    return _with_parts(strings_in(values))


@lru_cache(maxsize=1)
def stack_secrets(pulumi: PulumiCli) -> StackSecrets:
    """Read and decrypt the stack's configuration."""
    entries = stack_config(pulumi)
    secret = {key: entry for key, entry in entries.items() if entry.get("secret")}
    objects = {key: entry["objectValue"] for key, entry in secret.items() if "objectValue" in entry}
    encrypted = {entry["value"] for key, entry in secret.items() if key not in objects}
    # `pulumi config --json` does not say which values inside an object are encrypted. The table
    # that plain `pulumi config` prints masks exactly those values, so compare the two.
    table = pulumi.read("config") if objects else ""
    for key, value in objects.items():
        encrypted.update(_differing(value, _row(table, key)))
    return StackSecrets(frozenset(encrypted), frozenset(strings_in(objects)) - encrypted)


def _row(table: str, key: str) -> Any:
    """
    Return the object value of `key`, parsed from the table that `pulumi config` prints. Encrypted
    values inside the object are masked there.

    Return None if the table has no such object. The caller then treats all values of the object as
    secret.
    """
    # The table shows the project's own keys without the `<project>:` prefix.
    for name in (key, key.partition(":")[2]):
        if row := re.search(rf"^{re.escape(name)} +(.*)$", table, re.MULTILINE):
            with suppress(ValueError):
                return json.loads(row[1])
    return None


def _differing(plain: Any, masked: Any) -> Iterator[str]:
    if isinstance(plain, dict) and isinstance(masked, dict):
        for key, value in plain.items():
            yield from _differing(value, masked.get(key))
    elif isinstance(plain, list) and isinstance(masked, list) and len(plain) == len(masked):
        for value, shown in zip(plain, masked, strict=True):
            yield from _differing(value, shown)
    elif plain != masked:
        yield from strings_in(plain)
