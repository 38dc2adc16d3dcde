"""
Detect changes to volumes in a machine config that Talos would ignore or fail to apply, because the
volume already exists.

Talos looks a volume up by its label before it reads the provisioning settings
(internal/app/machined/pkg/controllers/block in siderolabs/talos, the same in 1.13 and 1.14). For an
existing volume, the only provisioning change that Talos applies is a larger size, and only at the
next boot.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final, cast

from oxide_components.common.facts.document_kinds import ADDED_VOLUME_KINDS, SYSTEM_VOLUMES
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at
from oxide_components.settings.patches.combined_patches import DIRECTORY_VOLUMES, HETZNER_VOLUME
from oxide_components.settings.patches.newer_documents import newer_parts

from .config_diff import documents_by_name, load_documents, with_versions_of

_SYSTEM: Final = "VolumeConfig"
"""The document kind that configures Talos' system volumes."""

_ON_EVERY_NODE: Final = tuple(f"{_SYSTEM}/{name}" for name in SYSTEM_VOLUMES)

_SELECTOR: Final = "provisioning.diskSelector"
_AT_CREATION: Final = (
    ("volumeType", "partition"),
    (_SELECTOR, None),
    ("filesystem.type", "xfs"),
)
"""
The volume settings that Talos reads only when it creates a volume, as (key path, default value).
"""

_LEAST: Final = "provisioning.minSize"
_MOST: Final = "provisioning.maxSize"

_WITH_THE_NEXT_BOOT: Final = re.compile(
    rf"{_SYSTEM}/(?![^.]+\.(trim|scrub)\b).*|"
    rf"({'|'.join(ADDED_VOLUME_KINDS)})/[^.]+\.(?!{_SELECTOR})(provisioning|encryption)\b.*"
)
_ON_THE_SYSTEM_DISK: Final = re.compile(r"(?<!!)\bsystem_disk\b")

_SIZE: Final = re.compile(r"(\d+(?:\.\d+)?)\s*(?:([kmgtp]?)(i?)b?|(%))", re.IGNORECASE)
_PREFIXES: Final = ("", "k", "m", "g", "t", "p")


def waits_for_boot(key: str) -> bool:
    """
    Return whether a changed config key is a volume setting that Talos applies only at the next
    boot.
    """
    return _WITH_THE_NEXT_BOOT.fullmatch(key) is not None


def encrypted_volumes(config: str) -> set[str]:
    """Return the partitions of the system disk that a config encrypts."""
    if "ncryption" not in config:
        return set()
    return _encrypted(documents_by_name(config), {})


def with_encryption_of(live: str, wanted: str) -> str:
    """
    Return the `wanted` machine config, changed to encrypt the same system partitions as the node's
    `live` config.

    The encryption of an existing node cannot be turned on or off: Talos encrypts only empty
    partitions, and does not boot if its config disagrees with the disk.
    """
    if "luks2" not in live + wanted:
        return wanted
    changed = encrypted_volumes(live) ^ encrypted_volumes(wanted)
    if changed:
        changed -= _in_old_form(documents_by_name(live)) | _in_old_form(documents_by_name(wanted))
    if not changed:
        return wanted
    documents = load_documents(wanted)
    running = load_documents(live)
    for name in sorted(changed):
        volume = _volume(documents, name)
        if volume.pop("encryption", None) is None:
            volume["encryption"] = _volume(running, name)["encryption"]
            if not newer_parts(wanted):
                # The node may be rolled back to Talos 1.13, which cannot read this key.
                volume["encryption"].pop("allowDiscards", None)
        elif volume.keys() == {"apiVersion", "kind", "name"}:
            documents.remove(volume)
    return go_yaml.dump_all(documents)


def _volume(documents: list[Any], name: str) -> dict[str, Any]:
    """
    Return the `VolumeConfig` document of the system volume `name`. If `documents` has none, append
    a new one.
    """
    for document in documents:
        if (value_at(document, "kind"), value_at(document, "name")) == (_SYSTEM, name):
            return cast(dict[str, Any], document)
    documents.append(added := {"apiVersion": "v1alpha1", "kind": _SYSTEM, "name": name})
    return added


def for_running_node(live: str, wanted: str) -> str:
    """
    Return the `wanted` config, adjusted so that it is safe to apply to a running node.

    The Kubernetes versions and the system disk encryption are taken from the node's `live` config.
    """
    return with_encryption_of(live, with_versions_of(live, wanted))


def fixed_changes(before: str, after: str) -> Iterator[str]:
    """
    Yield a message for each volume change from `before` to `after` that Talos cannot apply.

    The caller appends "while the server exists", so each message gives its reason first.
    """
    old = documents_by_name(before)
    new = documents_by_name(after)
    if changed := _encrypted(old, new) ^ _encrypted(new, old):
        volumes = " and ".join(sorted(changed))
        yield f"Talos encrypts only empty disks, so the encryption of {volumes} cannot change"
    for name in sorted(old.keys() | new.keys()):
        kind, _, volume = name.partition("/")
        was = old.get(name, {})
        wanted = new.get(name, {})
        if was.get("volumeType") == wanted.get("volumeType") == "tmpfs":
            # Each boot creates it again.
            continue
        is_partition = "provisioning" in was, "provisioning" in wanted
        if kind == _SYSTEM and volume in DIRECTORY_VOLUMES and not all(is_partition):
            if any(is_partition):
                yield (
                    f"Talos does not migrate data, so {volume} cannot move between a directory on "
                    "EPHEMERAL and a separate partition"
                )
        elif name in _ON_EVERY_NODE or (kind in (_SYSTEM, *ADDED_VOLUME_KINDS) and was and wanted):
            grows = kind == _SYSTEM and volume not in DIRECTORY_VOLUMES
            yield from _changes(volume, was, wanted, grows=grows)
        elif kind in ADDED_VOLUME_KINDS and not was:
            yield from _no_room(volume, wanted, old.get(f"{_SYSTEM}/EPHEMERAL", {}))


def locked_out(before: str, after: str) -> list[str]:
    """
    Return the names of the encrypted volumes that Talos could no longer unlock after a change from
    the config `before` to the config `after`.

    These are the volumes for which the two configs have no encryption key in common. Talos has to
    unlock a volume with an existing key that is also in the new config before it can update the
    volume's other keys.
    """
    if "ncryption" not in before:
        return []
    old, new = (_keys_by_volume(documents_by_name(config)) for config in (before, after))
    return sorted(name for name in old.keys() & new.keys() if old[name].isdisjoint(new[name]))


def _keys_by_volume(config: Mapping[str, Any]) -> dict[str, set[str]]:
    main = value_at(config.get(""), "machine.systemDiskEncryption") or {}
    encryptions = {f"{_SYSTEM}/{name.upper()}": encryption for name, encryption in main.items()}
    encryptions |= {
        name: document["encryption"]
        for name, document in config.items()
        if "encryption" in document
    }
    return {
        name.partition("/")[2]: set(map(_key_identity, keys))
        for name, encryption in encryptions.items()
        if (keys := value_at(encryption, "keys"))
    }


def _key_identity(key: Mapping[str, Any]) -> str:
    """
    Return a string that identifies an entry of a volume's `encryption.keys`. Two entries describe
    the same encryption key if their strings are equal.

    The address of a key server and the TPM options are left out, because they can change while the
    key stays the same.
    """
    kinds = [kind for kind in ("nodeID", "static", "kms", "tpm") if key.get(kind) is not None]
    passphrase = value_at(key, "static.passphrase")
    return repr((key.get("slot") or 0, kinds, str(passphrase), bool(key.get("lockToState"))))


def _encrypted(config: Mapping[str, Any], other: Mapping[str, Any]) -> set[str]:
    """
    Return the names of the volumes that `config` encrypts.

    STATE and EPHEMERAL exist on every node, and are always considered. Any other volume is
    considered only if the `other` config defines it too, so that adding or removing a volume does
    not look like a change of its encryption.
    """
    documents = {
        name.partition("/")[2]
        for name, document in config.items()
        if name in _ON_EVERY_NODE
        or (name.startswith((_SYSTEM, *ADDED_VOLUME_KINDS)) and name in other)
        if "encryption" in document
    }
    return _in_old_form(config) | documents


def _in_old_form(config: Mapping[str, Any]) -> set[str]:
    """Return the volumes that the main document encrypts, instead of a `VolumeConfig`."""
    return {name.upper() for name in value_at(config.get(""), "machine.systemDiskEncryption") or ()}


def _changes(
    volume: str, old: Mapping[str, Any], new: Mapping[str, Any], *, grows: bool
) -> Iterator[str]:
    """
    Yield a message for each change of one volume that Talos cannot apply.

    `grows` is the default value of `provisioning.grow` for this volume.
    """
    # Allow other IDs: they change when a pool scales, and a wrong one must be correctable.
    free = _SELECTOR if _is_on_hetzner_volume(old) and _is_on_hetzner_volume(new) else None
    for path, default in _AT_CREATION:
        if path != free and (value_at(old, path) or default) != (value_at(new, path) or default):
            yield (
                f"Talos reads {path} only when it creates a volume, so {path} of {volume} cannot "
                "change"
            )
    least = value_at(new, _LEAST)
    if least is not None and _is_larger(least, value_at(old, _LEAST) or 0):
        yield (
            f"Talos grows a volume only if you increase maxSize, so the minSize of {volume} cannot "
            f"increase to {least}"
        )
    before = value_at(old, _MOST)
    after = value_at(new, _MOST)
    if before == after:
        return
    whole = "the whole disk"
    refusal = f"the size of {volume} cannot change from {before or whole} to {after or whole}"
    if {_parsed(before)[0], _parsed(after)[0]} == {"%", "B"}:
        yield f"Oxide cannot compare a percentage with an absolute maxSize, so {refusal}"
    elif after is not None and (before is None or not _is_larger(after, before)):
        yield f"Talos cannot shrink a volume, so {refusal}"
    elif value_at(new, "provisioning.grow") not in ((True, None) if grows else (True,)):
        yield f"provisioning.grow is not true, so {refusal}"


def _is_on_hetzner_volume(volume: Mapping[str, Any]) -> bool:
    """Return whether a document adds a partition on a Hetzner volume that it selects by ID."""
    if volume.get("kind") not in ADDED_VOLUME_KINDS:
        return False
    is_partition = volume.get("volumeType") in (None, "partition")
    return is_partition and HETZNER_VOLUME in str(value_at(volume, _SELECTOR))


def _no_room(volume: str, new: Mapping[str, Any], system: Mapping[str, Any]) -> Iterator[str]:
    selector = str(value_at(new, "provisioning.diskSelector.match"))
    if _ON_THE_SYSTEM_DISK.search(selector) and value_at(system, _MOST) is None:
        yield f"EPHEMERAL uses the whole disk, so there is no space for volume {volume}"


def _is_larger(size: object, other: object) -> bool:
    """
    Return whether the volume size `size` is larger than `other`.

    If one size is a percentage and the other is absolute, they cannot be compared, and the result
    is False.
    """
    unit, value = _parsed(size)
    other_unit, other_value = _parsed(other)
    return value > other_value and (unit == other_unit or not other_value)


def _parsed(size: object) -> tuple[str, float]:
    match = _SIZE.fullmatch(str(size).strip())
    if match is None:
        return "", 0
    number, prefix, binary, share = match.groups()
    if share:
        return "%", float(number)
    return "B", float(number) * (1024 if binary else 1000) ** _PREFIXES.index(prefix.lower())
