"""Packs the installed Oxide into a wheel, whatever it was installed from."""

import re
import time
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from typing import Final
from zipfile import ZIP_DEFLATED, ZipFile

_PACKAGE: Final = "oxide_components"
_FROM_THE_BUILD: Final = ("METADATA", "WHEEL", "entry_points.txt", "top_level.txt", "licenses/*")
"""The files of `.dist-info` that belong in a wheel. An installer's files can hold local paths."""


def repack(metadata: Path, directory: Path) -> Path:
    """
    Write the wheel of the installation with this `.dist-info`, and return its path.

    The version gets the current time, because pip does not reinstall the same version.
    """
    installed = metadata.stem.removeprefix(f"{_PACKAGE}-")
    commit = "".join(re.findall(r"\.g[0-9a-f]+$", installed))
    version = (
        f"{installed.partition('+')[0]}+{time.strftime('%Y%m%d%H%M%S', time.gmtime())}{commit}"
    )
    info = f"{_PACKAGE}-{version}.dist-info"
    files = {name: file.read_bytes() for name, file in _files(metadata, info)}
    line = f"Version: {version}".encode()
    files[f"{info}/METADATA"] = re.sub(
        rb"(?m)^Version: .*", line, files[f"{info}/METADATA"], count=1
    )
    record = [f"{name},sha256={_digest(data)},{len(data)}\n" for name, data in files.items()]
    files[f"{info}/RECORD"] = "".join([*record, f"{info}/RECORD,,\n"]).encode()
    wheel = directory / f"{_PACKAGE}-{version}-py3-none-any.whl"
    with ZipFile(wheel, "w", ZIP_DEFLATED) as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    return wheel


def _files(metadata: Path, info: str) -> Iterator[tuple[str, Path]]:
    for file in sorted((metadata.parent / _PACKAGE).rglob("*")):
        if file.is_file() and file.suffix != ".pyc":
            yield str(file.relative_to(metadata.parent)), file
    for pattern in _FROM_THE_BUILD:
        for file in metadata.glob(pattern):
            yield f"{info}/{file.relative_to(metadata)}", file


def _digest(data: bytes) -> str:
    return urlsafe_b64encode(sha256(data).digest()).rstrip(b"=").decode()
