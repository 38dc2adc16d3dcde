"""
Finds out which cluster an etcd snapshot is from.

etcd stores each object in one piece, so a search of the file finds it without a database library.
It also finds earlier revisions and deleted objects.
"""

import base64
import mmap
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

lazy from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
lazy from nacl.exceptions import CryptoError
lazy from nacl.secret import SecretBox

_ENCRYPTED_VALUE: Final = re.compile(
    rb"\x2a(?P<size>[\x80-\xff]{0,3}[\x00-\x7f])"
    rb"(?P<prefix>k8s:enc:(?P<provider>secretbox|aescbc):v1:[^:]{1,64}:)"
)
"""The field `value` of etcd's protobuf message `KeyValue`, as the API server writes a Secret."""

_PROVIDER_ID: Final = re.compile(rb"\x1a[\x0a-\x1f]hcloud://(\d+)")
"""A Node's `spec.providerID`, as protobuf. Custom resources, which name any server, are JSON."""

_OBJECT_START: Final = b"k8s\0"
_AES_BLOCK: Final = 16


def can_read_secrets(file: str, keys: Mapping[str, str | None]) -> bool | None:
    """
    Return whether a key decrypts any Secret of a snapshot, or None if it has no encrypted ones.

    `keys` is the part `secrets` of the machine secrets, which no CA rotation changes.
    """
    result = None
    with _mapped(file) as content:
        for match in _ENCRYPTED_VALUE.finditer(content):
            size = sum((byte & 0x7F) << 7 * index for index, byte in enumerate(match["size"]))
            ciphertext = content[match.end() : match.start("prefix") + size]
            provider = match["provider"].decode()
            key = keys.get(f"{provider}_encryption_secret")
            if key and _decrypts(provider, base64.b64decode(key), ciphertext):
                return True
            result = False
    return result


def server_ids(file: str) -> set[int]:
    """Return the Hetzner IDs of a snapshot's Nodes. Only the cloud controller records them."""
    with _mapped(file) as content:
        return set(map(int, _PROVIDER_ID.findall(content)))


@contextmanager
def _mapped(file: str) -> Iterator[mmap.mmap]:
    with open(file, "rb") as stream, mmap.mmap(stream.fileno(), 0, prot=mmap.PROT_READ) as content:
        yield content


def _decrypts(provider: str, key: bytes, ciphertext: bytes) -> bool:
    try:
        if provider == "secretbox":
            plaintext = SecretBox(key).decrypt(ciphertext)
        else:
            cipher = Cipher(algorithms.AES(key), modes.CBC(ciphertext[:_AES_BLOCK]))
            plaintext = cipher.decryptor().update(ciphertext[_AES_BLOCK:])
    except CryptoError, ValueError:
        return False
    return plaintext.startswith(_OBJECT_START)
