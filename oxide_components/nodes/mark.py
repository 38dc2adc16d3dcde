"""
The Node annotation `oxide/change`, which records that a change of the node is in progress.

From this annotation, the next run learns that a change is unfinished, and whether that change has
already installed a different Talos version. There is no other source for this information: a killed
run saves nothing to the Pulumi state, and no API reports which Talos version a node will boot next.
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
    """An unfinished change of a node, as stored in the Node annotation `oxide/change`."""

    server: str
    """
    ID of the Hetzner server that was being changed.

    If a node's server is replaced, the Node object and its annotation remain. The annotation is
    therefore ignored if this ID is not that of the node's current server.
    """
    wanted: str
    """A hash of the config and Talos version that the change was meant to apply. See `digest`."""
    replaces_talos: str = ""
    """
    The Talos version that the node ran before the change. Empty if the change does not install
    Talos.
    """
    installed_in: str = ""
    """
    The node's boot ID when the change installed Talos. While the node still has this boot ID, the
    new version is installed but has not been booted.
    """
    may_need_reboot: bool = False
    """
    Whether the change applied a machine config, without rebooting, to a node that was down.

    If this is set and the node does not recover with the new config, Oxide reboots it.
    """


def digest(wanted: WantedNode) -> str:
    """Hash the desired config, Talos version and schematic.

    Kubernetes image tags are excluded, because the Kubernetes upgrade changes them separately.
    """
    parts = _KUBERNETES_TAG.sub(r"\1", wanted.config), wanted.talos_version, wanted.schematic_id
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]


def mark_of(node: KubeNode | None, server_id: str) -> Mark | None:
    """
    Return the unfinished change that the node's `oxide/change` annotation records.

    Return None if there is none, or if it was recorded for a different server.
    """
    # Ignore invalid content: anyone who can edit nodes can edit the annotation.
    with suppress(ValueError, TypeError):
        if node and (mark := Mark(**json.loads(node.change))).server == server_id:
            return mark
    return None


def set_mark(api: KubernetesApi, name: str, mark: Mark | None) -> None:
    """Write the `oxide/change` annotation to the Node object, or remove it if `mark` is None."""
    text = json.dumps({key: one for key, one in asdict(mark).items() if one}) if mark else None
    api.patch_node(name, {"metadata": {"annotations": {CHANGING: text}}})
