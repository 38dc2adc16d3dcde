"""Files that have the headers of an etcd data file or snapshot."""

import hashlib
import struct

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from nacl.secret import SecretBox

SNAPSHOT_DATA = bytes(16) + bytes.fromhex("edda0ced") + bytes(492)
SNAPSHOT = SNAPSHOT_DATA + hashlib.sha256(SNAPSHOT_DATA).digest()
"""A small snapshot that has only the magic number of a data file, and a valid checksum."""


def etcd_data(pages: int = 3) -> bytes:
    """A data file of bbolt; its second page is newer than the first."""
    first, second = (
        struct.pack("<16x4sIII24xQ", bytes.fromhex("edda0ced"), 2, 4096, 0, page_count)
        for page_count in (2, pages)
    )
    return (first.ljust(4096, b"\1") + second.ljust(4096, b"\1")).ljust(4096 * pages, b"\1")


def etcd_snapshot(pages: int = 3) -> bytes:
    """A snapshot as etcd sends it: a data file, then its SHA-256."""
    data = etcd_data(pages)
    return data + hashlib.sha256(data).digest()


def snapshot_with_secrets(*values: bytes) -> bytes:
    """A snapshot with Secrets, each as the last field of etcd's message `KeyValue`."""
    data = SNAPSHOT_DATA
    for value in values:
        size = bytes([len(value) & 0x7F | 0x80, len(value) >> 7])
        data += b"/registry/secrets/default/one\x20\x2a\x2a" + size + value
    data += bytes(512 - len(data) % 512)
    return data + hashlib.sha256(data).digest()


SECRET = b"k8s\0\n\x0c\n\x02v1\x12\x06Secret".ljust(304, b"x")


def with_secretbox(key: bytes) -> bytes:
    return b"k8s:enc:secretbox:v1:key2:" + SecretBox(key).encrypt(SECRET)


def with_aescbc(key: bytes) -> bytes:
    vector = b"v" * 16
    encryptor = Cipher(algorithms.AES(key), modes.CBC(vector)).encryptor()
    return b"k8s:enc:aescbc:v1:key1:" + vector + encryptor.update(SECRET + b"\x10" * 16)
