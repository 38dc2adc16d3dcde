"""
The journal: a label of a node's Hetzner server that records an action before it begins.

Unlike the Pulumi state or a Node annotation, the label survives a killed run, an outage of the
Kubernetes API and a rebuild. It is removed once the state records the result.
"""

import hashlib
import re
from dataclasses import astuple, dataclass, replace
from enum import StrEnum
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import explained
from oxide_components.common.facts.nodes import WantedNode

LABEL: Final = "oxide/change"

ANY_BOOT: Final = "any"
"""Stands for the node's current boot if its ID was not known."""

_KUBERNETES_TAG = re.compile(r"(kubelet|kube-[a-z-]{1,128}):v[\w.+-]+")
_LONGEST_VALUE: Final = 63


class Do(StrEnum):
    """An action on a node. `actions.executor` carries it out."""

    AWAIT = "await"
    """Give a node that is silent or looks down the time to recover by itself."""
    START = "start"
    RESUME = "resume"
    """Clear what an earlier server or change of a control plane has left in etcd."""
    REVIVE = "revive"
    """Start the services that Talos has given up."""
    SET_INSTALLER = "set-installer"
    """Apply a config that differs only in what no running service reads."""
    PREPARE = "prepare"
    """Do what can fail before the node leaves service: checks, downloads and `rollout.waitFor`."""
    CORDON = "cordon"
    DRAIN = "drain"
    EVICT = "evict"
    """Evict the pods that do not tolerate new NoExecute taints."""
    APPLY = "apply"
    INSTALL = "install"
    REINSTALL = "reinstall"
    """Install the running Talos again, in place of one that was installed but never booted."""
    REBOOT = "reboot"
    CHANGE_TYPE = "change-type"
    CHANGE_ADDRESS = "change-address"
    """Shut the server down, exchange its primary IPv4 address, and start it."""
    UNCORDON = "uncordon"
    RECOVER = "recover"
    """Wait until a repaired node is no longer down."""
    FINISH = "finish"
    """Wait until the node is healthy, and return it to service."""
    KEEP = "keep"
    """Cancel the removal of a node that is wanted again."""
    REMOVE = "remove"
    """Erases the disk: leave etcd, wipe, power off, and delete the Node object."""
    REBUILD = "rebuild"
    """Erases the disk: leave etcd, and write the Talos image."""
    DELETE = "delete"
    """Erases the disk: leave etcd, and delete the server."""
    BOOTSTRAP = "bootstrap"
    """Only in the journal: the bootstrap of a new cluster waits for this server to boot."""
    STOP = "stop"


@dataclass(frozen=True, kw_only=True)
class Entry:
    """The value of the label."""

    action: Do = Do.AWAIT
    """The last action that was begun."""
    goal: str = ""
    """The `digest` of the desired state at that time."""
    configured_in: str = ""
    """The `boot_tag` of the boot during which the node was last sent a config."""
    installed_in: str = ""
    """The `boot_tag` of the boot during which Talos was installed. No API reports that."""
    replaces_talos: str = ""
    """The Talos version from before the installation."""
    old_failures: str = ""
    """The `Failure.tag` of what Talos could not apply before the change, separated by dots."""
    own_schematic: str = ""
    """The beginning of `NodeView.own_schematic` before the change, which can overwrite it."""


def digest(wanted: WantedNode) -> str:
    """Hash a desired state, without the Kubernetes versions, which are upgraded separately."""
    parts = _KUBERNETES_TAG.sub(r"\1", wanted.config), wanted.talos_version, wanted.schematic_id
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:8]


def boot_tag(boot_id: str) -> str:
    return hashlib.sha256(boot_id.encode()).hexdigest()[:6] if boot_id else ""


def entry_of(server: BoundServer | None) -> Entry | None:
    if server is None or LABEL not in server.labels:
        return None
    fields = f"{server.labels[LABEL]}______".split("_")
    action, goal, configured, installed, talos, failures, schematic, *_ = fields
    return Entry(
        action=Do(action) if action in list(Do) else Do.AWAIT,
        goal=goal,
        configured_in=configured,
        installed_in=installed,
        replaces_talos=talos,
        old_failures=failures,
        own_schematic=schematic,
    )


def write(server: BoundServer, entry: Entry | None) -> BoundServer:
    """Set the label, or remove it. Pass a fresh `server`: Hetzner replaces all labels at once."""
    labels = {key: value for key, value in server.labels.items() if key != LABEL}
    if entry:
        others = "_".join(astuple(replace(entry, old_failures="")))
        room = max(_LONGEST_VALUE - len(others), 0)
        fields = astuple(replace(entry, old_failures=entry.old_failures[:room]))
        text = re.sub(r"[^\w.-]", "-", "_".join(fields))
        labels[LABEL] = text[:_LONGEST_VALUE].rstrip("_.-")
    if labels == server.labels:
        return server
    with explained(f"label {LABEL} of {server.name}"):
        return server.update(labels=labels)
