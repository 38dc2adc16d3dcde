"""Reports the documents and fields of newer Talos that have no effect or no translation."""

import difflib
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from oxide_components.common.facts.document_kinds import (
    CONFLICTING_KINDS,
    CONTROL_PLANE_KINDS,
    OLD_FORM_KEYS,
)
from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.errors import WARNING, Position, Problem
from oxide_components.messages.redaction import show

from .newer_documents import is_deletion
from .translation import Piece

INSTALLED: Final = "only applies to an installation, and servers boot from an installed image"

_SECRET: Final = "holds some of the cluster's secrets, which Oxide manages"

_REFUSALS: Final = {
    "DiscoveryIdentityConfig": (_SECRET, "remove it"),
    "EtcdCAConfig": (_SECRET, "remove it"),
    "KubeAPIServerCAConfig": (_SECRET, "remove it"),
    "KubeAggregatorCAConfig": (_SECRET, "remove it"),
    "KubeEtcdEncryptionConfig": (_SECRET, "remove it"),
    "KubeServiceAccountConfig": (
        _SECRET,
        "remove it; set service-account-issuer or api-audiences in KubeAPIServerConfig.extraArgs",
    ),
    "KubeAuthenticationConfig": (
        "is ignored by Talos, because Oxide's config has a cluster.apiServer section",
        "set the oidc flags in cluster.apiServer.extraArgs (docs/access.md), or write the "
        "configuration without its `anonymous` key to a file below /var with machine.files "
        "(permissions 0o444), mount it with cluster.apiServer.extraVolumes, and set "
        "cluster.apiServer.extraArgs.authentication-config to its path",
    ),
    "KubeFlannelCNIConfig": ("would install Flannel, but Cilium is the CNI", "use cilium.values"),
    "KubeAdmissionControlConfig.configuration": (
        "has a deletion, which the config format that Oxide generates does not allow there",
        "delete the whole document, and add it again in the next patch",
    ),
    "KubeAuthorizerConfig.kubeconfig": (
        "has no equivalent in the config format that Oxide generates",
        "write it to a file below /var with machine.files, mount it with "
        "cluster.apiServer.extraVolumes, and name it in cluster.apiServer.authorizationConfig",
    ),
    "KubeNodeConfig.labels": (
        f"would delete {CONTROL_PLANE}, which control planes need",
        "delete only other labels",
    ),
}
"""The reason and the fix, by the document or field that has no translation."""


def translation_problems(piece: Piece) -> Iterator[Problem]:
    # A later patch can complete the authorizers, so `combined_patches` checks them.
    if not piece.has_no_equivalent or piece.source == "KubeAuthorizerConfig":
        return
    kind, _, key = piece.source.partition(".")
    position = Position("the key" if key else "the document")
    if is_deletion(piece.value):
        yield Problem(kind, position, "cannot be deleted, because the cluster needs it")
    elif piece.source in _REFUSALS:
        yield Problem(piece.source, position, *_REFUSALS[piece.source])
    elif path := OLD_FORM_KEYS.get(kind, {}).get(key):
        fix = f"move it to {path}, in a patch without apiVersion and kind"
        yield Problem(piece.source, position, "does not exist in this kind of document", fix)
    else:
        nearest = difflib.get_close_matches(key, CONFLICTING_KINDS.get(kind, ()), n=1, cutoff=0.8)
        reason = "has no equivalent in the config format that Oxide generates"
        fix = f"did you mean {nearest[0]}?" if nearest else "remove it"
        yield Problem(piece.source, position, reason, fix)


def no_effect_problems(document: Mapping[str, Any], *, only_workers: bool) -> Iterator[Problem]:
    if is_deletion(document):
        return
    kind = str(document.get("kind"))
    if kind == "UnattendedInstallConfig":
        yield Problem(kind, Position("the document"), INSTALLED, level=WARNING)
    elif only_workers and kind in CONTROL_PLANE_KINDS:
        fix = "move it to talos.patches.controlPlanes"
        yield Problem(kind, Position("the document"), "only applies to control planes", fix)


def as_written(problem: Problem, piece: Piece) -> Problem:
    """Return a problem of a translation with the field and the value that the user wrote."""
    if piece.path and f"{piece.path}.".startswith(f"{problem.setting}."):
        return replace(problem, setting=piece.source, value=show(piece.value))
    return replace(problem, setting=piece.as_written(problem.setting))
