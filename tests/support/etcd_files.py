"""Files that have the headers of an etcd data file or snapshot."""

import hashlib
import struct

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
