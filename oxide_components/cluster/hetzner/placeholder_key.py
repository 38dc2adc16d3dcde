"""
A placeholder SSH public key, for which no private key exists.

Talos has no SSH server, so the key is never used to log in. New servers get it only because Hetzner
emails a root password for each server that is created without an SSH key.
"""

import hashlib
import struct
from base64 import b64encode
from typing import Final

from hcloud import Client
from hcloud.ssh_keys import BoundSSHKey

from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import client, explained, unless_gone

from .project import Project

_TYPE: Final = "ssh-ed25519"

# The field prime p and the constant d of the curve edwards25519 (RFC 8032).
_P: Final = 2**255 - 19
_D: Final = -121665 * pow(121666, -1, _P) % _P


def public_key(cluster_name: str, uid: str | None) -> str:
    """
    Return the cluster's placeholder SSH public key, in OpenSSH format.

    The key is derived from a hash of the cluster's name and unique ID, so no one knows a matching
    private key.
    """
    point = hashlib.sha256(f"oxide {cluster_name} {uid}".encode()).digest()
    while not _is_on_curve(point):
        point = hashlib.sha256(point).digest()
    blob = b"".join(struct.pack(">I", len(part)) + part for part in (_TYPE.encode(), point))
    return f"{_TYPE} {b64encode(blob).decode()}"


def _is_on_curve(point: bytes) -> bool:
    """
    Return whether the bytes encode a point on the Ed25519 curve. Strict parsers reject a public key
    that is not such a point.
    """
    y = int.from_bytes(point, "little") % 2**255
    return y < _P and pow((y * y - 1) * (_D * y * y + 1), (_P - 1) // 2, _P) == 1


def find_ssh_key(hetzner: Client, key: str) -> BoundSSHKey | None:
    """
    Return the Hetzner SSH key that has the public key `key`, or None.

    Unlike the name and labels, the public key cannot be edited, and it is unique in a project.
    """
    ssh_keys = hetzner.ssh_keys.get_all()
    return next((ssh_key for ssh_key in ssh_keys if ssh_key.public_key.startswith(key)), None)


def ssh_key_id(project: Project) -> str | None:
    """Return the ID of the cluster's placeholder SSH key, if it exists."""
    with explained(f"SSH key of {project.cluster}"):
        key = find_ssh_key(project.client, public_key(project.cluster, project.uid))
    return str(key.id) if key else None


def remove_ssh_key(account: Account, cluster_name: str, uid: str | None) -> None:
    """
    Delete the cluster's placeholder SSH key at Hetzner, if it exists. Servers that were created
    with the key are unaffected.
    """
    with explained(f"SSH key of {cluster_name}"), unless_gone():
        if key := find_ssh_key(client(account), public_key(cluster_name, uid)):
            key.delete()
