"""Fetches what a maker publishes: whole and checked, or not at all."""

from __future__ import annotations

import hashlib
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPException, HTTPResponse
from pathlib import Path, PurePosixPath
from typing import IO, Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from lab.tools import releases
from lab.tools.releases import Release

STALL = 20.0
"""Seconds without data after which a download is given up."""

_ALGORITHMS = {40: "sha1", 64: "sha256", 128: "sha512"}
"""By the number of digits of a checksum."""


class FetchError(Exception):
    """An address and what is wrong with it, in one line."""


def fetch(release: Release, names: set[str], place: Path, stop: threading.Event) -> None:
    """Puts the programs with these names into `place`, and nothing else of the release.

    Args:
        release: where they are published.
        names: of the programs; a release that is no archive has one.
        place: an empty directory.
        stop: ends it at the next piece of data.

    Raises:
        FetchError: the release cannot be had as its maker published it.
    """
    url = releases.address(release.path)
    expected = _checksum(release)
    total = hashlib.new(_ALGORITHMS[len(expected)])
    got = place / "download"
    with _answer(url) as answer, got.open("wb") as output:
        for chunk in _chunks(answer, stop):
            total.update(chunk)
            output.write(chunk)
        size = output.tell()
        length = int(answer.headers["Content-Length"] or size)
    if size < length:
        raise FetchError(f"{url}: truncated after {size} of {length} bytes")
    if total.hexdigest() != expected:
        raise FetchError(f"{url}: its checksum is {total.hexdigest()}, not {expected}")
    if url.endswith(".tar.gz"):
        if missing := _unpack(got, names, place, stop):
            raise FetchError(f"{url}: the archive does not contain {', '.join(sorted(missing))}")
        got.unlink()
    else:
        got.rename(place / next(iter(names)))
    for name in names:
        (place / name).chmod(0o755)


def silence(url: str, patience: float) -> str:
    """Returns why the server of an address does not answer, or nothing if it does, with whatever.

    Args:
        url: any address there.
        patience: seconds for each step: name, connection, answer.
    """
    try:
        _open(url, patience).close()
    except HTTPError as refusal:
        refusal.close()
    except (OSError, HTTPException) as error:
        return _why(error, patience)
    return ""


def _checksum(release: Release) -> str:
    if "/" not in release.checksum:
        return release.checksum
    url = releases.address(release.checksum)
    with _answer(url) as answer:
        text = answer.read().decode(errors="replace")
    name = release.path.rpartition("/")[2]
    found = releases.checksum_of(name, text)
    if found is None:
        raise FetchError(f"{url}: no checksum listed for {name}")
    return found


def _unpack(archive: Path, names: set[str], place: Path, stop: threading.Event) -> set[str]:
    """Unpacks programs from wherever they lie in the archive; returns those that are not in it."""
    missing = set(names)
    with tarfile.open(archive) as packed:
        for member in packed:
            name = PurePosixPath(member.name).name
            source = packed.extractfile(member) if name in missing and member.isreg() else None
            if source is None:
                continue
            with (place / name).open("wb") as output:
                for chunk in _chunks(source, stop):
                    output.write(chunk)
            missing.remove(name)
            if not missing:
                break
    return missing


@contextmanager
def _answer(url: str) -> Iterator[HTTPResponse]:
    """The answer of a server that neither refuses, breaks off nor falls silent while it is read."""
    try:
        with _open(url, STALL) as answer:
            yield answer
    except HTTPError as refusal:
        refusal.close()
        raise FetchError(f"{url}: HTTP {refusal.code} {refusal.reason}") from None
    except (OSError, HTTPException) as error:
        raise FetchError(f"{url}: {_why(error, STALL)}") from None


def _open(url: str, patience: float) -> Any:
    # Some servers refuse the name that urllib gives itself.
    return urlopen(Request(url, headers={"User-Agent": "oxide-lab"}), timeout=patience)


def _why(error: Exception, patience: float) -> str:
    cause = getattr(error, "reason", error)
    if isinstance(cause, TimeoutError):
        return f"timed out after {patience:g} s"
    return getattr(cause, "strerror", None) or str(cause) or type(cause).__name__


def _chunks(source: IO[bytes] | HTTPResponse, stop: threading.Event) -> Iterator[bytes]:
    while chunk := source.read(1 << 18):
        if stop.is_set():
            raise InterruptedError
        yield chunk
