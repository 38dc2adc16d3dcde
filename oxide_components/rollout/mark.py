"""The Node annotation that records a change in progress.

A killed run saves nothing to the state, and no API reports which Talos version a node will boot
next. The next run reads both from this annotation.
"""

import hashlib
import json
import re
from contextlib import suppress
from dataclasses import asdict, dataclass

from oxide_components.facts.nodes import WantedNode
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.kubernetes.objects import CHANGING, KubeNode

_KUBERNETES_TAG = re.compile(r"(kubelet|kube-[a-z-]+):v[\w.+-]+")


@dataclass(frozen=True, kw_only=True)
class Mark:
    """An unfinished change of a node, as stored in its annotation."""

    server: str
    """The server's ID. A replacement server reuses the Node object, and ignores this mark."""
    wanted: str
    """The `digest` of the desired config and Talos version when the change started."""
    replaces_talos: str = ""
    """The Talos version from before the change, if the change installs Talos."""
    installed_in: str = ""
    """The boot ID at the time Talos was installed. The next boot starts the new version."""
    may_need_reboot: bool = False
    """Whether a config was applied without a reboot while the node was down."""


def digest(wanted: WantedNode) -> str:
    """Hash the desired config, Talos version and schematic.

    Kubernetes image tags are excluded, because the Kubernetes upgrade changes them separately.
    """
    parts = _KUBERNETES_TAG.sub(r"\1", wanted.config), wanted.talos_version, wanted.schematic_id
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]


def mark_of(node: KubeNode | None, server_id: str) -> Mark | None:
    """Return the unfinished change in the node's annotation, if it belongs to this server."""
    # Ignore invalid content: anyone who can edit nodes can edit the annotation.
    with suppress(ValueError, TypeError):
        if node and (mark := Mark(**json.loads(node.change))).server == server_id:
            return mark
    return None


def set_mark(api: KubernetesApi, name: str, mark: Mark | None) -> None:
    """Write the annotation to the Node object, or remove it if `mark` is None."""
    text = json.dumps({key: one for key, one in asdict(mark).items() if one}) if mark else None
    api.patch_node(name, {"metadata": {"annotations": {CHANGING: text}}})
