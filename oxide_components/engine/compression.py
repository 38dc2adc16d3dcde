"""
Compresses long strings to keep the Pulumi state small. Pulumi rewrites the whole state after every
resource operation.
"""

import base64
import zlib

PACKED = "zlib:"
"""The prefix of a compressed string."""


def pack(text: str) -> str:
    """Compress a string with zlib and base64. Equal input gives equal output."""
    return PACKED + base64.b64encode(zlib.compress(text.encode(), level=9)).decode()


def unpack(text: str) -> str:
    """Decompress the result of `pack`. Return an uncompressed string unchanged."""
    if not text.startswith(PACKED):
        return text
    return zlib.decompress(base64.b64decode(text.removeprefix(PACKED))).decode()
