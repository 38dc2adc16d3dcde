"""
The annotation of a node whose change has started and has not finished.

A killed run records nothing in the state, and no API reports what a node boots next. The next run
reads both from the Node object.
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
    """An unfinished change."""

    server: str
    """The id of the server. Its successor keeps the Node object, but not the change."""
    wanted: str
    """The `digest` of what the change was to bring."""
    replaces_talos: str = ""
    """The Talos version from before the change, if the change installs Talos."""
    installed_in: str = ""
    """The id of the boot during which Talos was installed. The next boot starts that Talos."""
    may_need_reboot: bool = False
    """Whether the node was down when it got a new config without a reboot."""


def digest(wanted: WantedNode) -> str:
    """Identify a config and a Talos system. Kubernetes versions move by their own upgrade."""
    parts = _KUBERNETES_TAG.sub(r"\1", wanted.config), wanted.talos_version, wanted.schematic_id
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]


def mark_of(node: KubeNode | None, server_id: str) -> Mark | None:
    """Return the unfinished change of this server, if it has one."""
    # Anyone who can edit nodes can edit the annotation.
    with suppress(ValueError, TypeError):
        if node and (mark := Mark(**json.loads(node.change))).server == server_id:
            return mark
    return None


def set_mark(api: KubernetesApi, name: str, mark: Mark | None) -> None:
    """Write or remove the annotation."""
    text = json.dumps({key: one for key, one in asdict(mark).items() if one}) if mark else None
    api.patch_node(name, {"metadata": {"annotations": {CHANGING: text}}})
