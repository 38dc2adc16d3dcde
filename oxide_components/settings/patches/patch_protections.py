"""Judges a node's protections by the result of all its patches, including Oxide's own."""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from oxide_components.common.facts.document_kinds import SYSTEM_VOLUMES
from oxide_components.common.facts.naming import ETCD_BACKUP_ROLE
from oxide_components.common.formats.paths import as_text, value_at
from oxide_components.errors import WARNING, Position, Problem
from oxide_components.settings.policy import never_failing

from .combined_patches import Document, by_object, deletes, last_value

type IsOn = Callable[[Sequence[Document]], bool]

_SECCOMP: Final = "machine.kubelet.defaultRuntimeSeccompProfileEnabled"
_AUDIT_POLICY: Final = "cluster.apiServer.auditPolicy"
_API_ACCESS: Final = "machine.features.kubernetesTalosAPIAccess"
_FIX: Final = "if that is not intended, remove it"
_NO_SECCOMP: Final = "turns off the default seccomp profile of pods"
_OPEN_KUBELET: Final = "lets requests without credentials reach the kubelet"


def _is_true(value: Any) -> bool:
    return as_text(value) in ("true", "yes", "y", "on")


def _encrypts(volume: str, config: Sequence[Document]) -> bool:
    documents = by_object(config).get(("VolumeConfig", volume), [])
    old_path = f"machine.systemDiskEncryption.{volume.lower()}.provider"
    return bool(last_value(documents, "encryption.provider")[1] or last_value(config, old_path)[1])


ENCRYPTS: Final = {volume: partial(_encrypts, volume) for volume in SYSTEM_VOLUMES}


def isolates_workloads(config: Sequence[Document]) -> bool:
    documents = by_object(config).get(("SecurityProfileConfig", ""), [])
    return _is_true(last_value(documents, "workloadIsolation")[1])


def signs_kubelet_certificates(config: Sequence[Document]) -> bool:
    _, flag = last_value(config, "machine.kubelet.extraArgs.rotate-server-certificates")
    _, field = last_value(config, "machine.kubelet.extraConfig.serverTLSBootstrap")
    return _is_true(field if flag is None else flag)


def _has_seccomp(config: Sequence[Document]) -> bool:
    document, value = last_value(config, _SECCOMP)
    if document is None or _is_true(value):
        return True
    paths = (
        "machine.kubelet.extraConfig.seccompDefault",
        "machine.kubelet.extraArgs.seccomp-default",
    )
    return any(_is_true(last_value(config, path)[1]) for path in paths)


def _audits(config: Sequence[Document]) -> bool:
    # A policy replaces the previous one. Without any, Talos uses its default.
    _, policy = last_value(config, _AUDIT_POLICY)
    rules = value_at(policy, "rules") or ()
    for rule in rules:
        if rule == {"level": "None"}:
            # It matches every request, and the first match decides.
            return False
        if value_at(rule, "level") != "None":
            return True
    return not rules


def _allows_backups(path: str, entry: str, config: Sequence[Document]) -> bool:
    for document in reversed(config):
        if entry in document.entries(path):
            return True
        if deletes(document, path):
            # `patch_features` warns if the whole feature is off.
            return not last_value(config, f"{_API_ACCESS}.enabled")[1]
    return False


@dataclass(frozen=True)
class _Protection:
    subject: str
    """The kind of document or the path that provides the protection."""
    is_on: IsOn
    effect: str


_OF_ALL_NODES: Final = (
    *(
        _Protection(
            "VolumeConfig",
            is_on,
            f"turns off the encryption of {volume} on new and replaced nodes, although "
            "talos.diskEncryption is true",
        )
        for volume, is_on in ENCRYPTS.items()
    ),
    _Protection(
        "SecurityProfileConfig",
        isolates_workloads,
        "turns off the isolation of pods from Talos' own services, although "
        "talos.workloadIsolation is true",
    ),
    _Protection(_SECCOMP, _has_seccomp, _NO_SECCOMP),
)

_OF_CONTROL_PLANES: Final = (
    _Protection(_AUDIT_POLICY, _audits, "turns off the audit log"),
    *(
        _Protection(
            _API_ACCESS,
            partial(_allows_backups, f"{_API_ACCESS}.{key}", entry),
            "removes the access that backup.schedule needs, so scheduled etcd snapshots fail",
        )
        for key, entry in (
            ("allowedRoles", ETCD_BACKUP_ROLE),
            ("allowedKubernetesNamespaces", "kube-system"),
        )
    ),
)

_OVERRIDES: Final = {
    "cluster.apiServer.extraArgs.authorization-mode": ("alwaysallow", "turns off RBAC"),
    "cluster.apiServer.extraArgs.anonymous-auth": (
        "true",
        "lets requests without credentials reach the Kubernetes API",
    ),
    "cluster.apiServer.extraArgs.audit-log-path": ("^$|/dev/null", "turns off the audit log file"),
    "machine.kubelet.extraArgs.seccomp-default": ("false", _NO_SECCOMP),
    "machine.kubelet.extraArgs.authorization-mode": ("alwaysallow", "turns off the kubelet's RBAC"),
    "machine.kubelet.extraArgs.anonymous-auth": ("true", _OPEN_KUBELET),
    "machine.kubelet.extraArgs.read-only-port": ("[1-9]", _OPEN_KUBELET),
    "machine.kubelet.extraConfig.readOnlyPort": ("[1-9]", _OPEN_KUBELET),
}
"""Values that override a default of Talos: a regex for the lowercase value, and its effect."""


@never_failing()
def protection_warnings(config: Sequence[Document], *, is_worker: bool) -> Iterator[Problem]:
    """Name the patch that turns off a protection which a node would have without the user's."""
    own = [document for document in config if not document.patch.setting]
    protections = _OF_ALL_NODES if is_worker else _OF_ALL_NODES + _OF_CONTROL_PLANES
    for protection in protections:
        if protection.is_on(own) and not protection.is_on(config):
            cause = _cause(config, protection.is_on)
            setting = f"{cause.patch.setting} {cause.piece.source or protection.subject}"
            yield Problem(setting, Position("the patch"), protection.effect, _FIX, level=WARNING)
    for path, (pattern, effect) in _OVERRIDES.items():
        if is_worker and path.startswith("cluster."):
            continue
        document, value = last_value(config, path)
        if document and re.search(pattern, as_text(value)):
            yield document.problem(path, value, effect, _FIX, level=WARNING)


def _cause(config: Sequence[Document], is_on: IsOn) -> Document:
    """Return the last document before which a protection is on."""
    return next(config[index] for index in reversed(range(len(config))) if is_on(config[:index]))
