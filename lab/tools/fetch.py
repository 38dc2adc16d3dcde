"""Downloads an upstream release and verifies its size and checksum."""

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

STALL_TIMEOUT = 20.0
"""Seconds without data after which a download is aborted."""

_ALGORITHMS = {40: "sha1", 64: "sha256", 128: "sha512"}
"""Hash algorithms by the length of their hex digest."""


class FetchError(Exception):
    """A failed download. The message is one line with the URL and the reason."""


def fetch(release: Release, names: set[str], directory: Path, stop: threading.Event) -> None:
    """
    Downloads a release and puts only the named programs into `directory`.

    Args:
        release: the published file.
        names: the program names. A release that is not an archive has one.
        directory: an empty directory.
        stop: cancels the download at the next chunk.

    Raises:
        FetchError: the release is unavailable, incomplete or corrupt.
    """
    url = releases.address(release.path)
    expected = _checksum(release)
    digest = hashlib.new(_ALGORITHMS[len(expected)])
    download = directory / "download"
    with _response(url) as response, download.open("wb") as output:
        for chunk in _chunks(response, stop):
            digest.update(chunk)
            output.write(chunk)
        size = output.tell()
        length = int(response.headers["Content-Length"] or size)
    if size < length:
        raise FetchError(f"{url}: truncated after {size} of {length} bytes")
    if digest.hexdigest() != expected:
        raise FetchError(f"{url}: its checksum is {digest.hexdigest()}, not {expected}")
    if url.endswith(".tar.gz"):
        if missing := _unpack(download, names, directory, stop):
            raise FetchError(f"{url}: the archive does not contain {', '.join(sorted(missing))}")
        download.unlink()
    else:
        download.rename(directory / next(iter(names)))
    for name in names:
        (directory / name).chmod(0o755)


def connection_error(url: str, timeout: float) -> str:
    """
    Returns the reason why a URL's server is unreachable, or "" if it sends any HTTP response.

    Args:
        url: any URL on the server.
        timeout: the seconds allowed for each step: DNS, connection and response.
    """
    try:
        _open(url, timeout).close()
    except HTTPError as http_error:
        http_error.close()
    except (OSError, HTTPException) as error:
        return _reason(error, timeout)
    return ""


def _checksum(release: Release) -> str:
    if "/" not in release.checksum:
        return release.checksum
    url = releases.address(release.checksum)
    with _response(url) as response:
        text = response.read().decode(errors="replace")
    name = release.path.rpartition("/")[2]
    checksum = releases.checksum_of(name, text)
    if checksum is None:
        raise FetchError(f"{url}: no checksum listed for {name}")
    return checksum


def _unpack(archive: Path, names: set[str], directory: Path, stop: threading.Event) -> set[str]:
    """
    Extracts programs from any directory of the archive, and returns the names that are missing.
    """
    missing = set(names)
    with tarfile.open(archive) as packed:
        for member in packed:
            name = PurePosixPath(member.name).name
            source = packed.extractfile(member) if name in missing and member.isreg() else None
            if source is None:
                continue
            with (directory / name).open("wb") as output:
                for chunk in _chunks(source, stop):
                    output.write(chunk)
            missing.remove(name)
            if not missing:
                break
    return missing


@contextmanager
def _response(url: str) -> Iterator[HTTPResponse]:
    """Yields a server's response. HTTP errors, disconnects and timeouts raise FetchError."""
    try:
        with _open(url, STALL_TIMEOUT) as response:
            yield response
    except HTTPError as http_error:
        http_error.close()
        raise FetchError(f"{url}: HTTP {http_error.code} {http_error.reason}") from None
    except (OSError, HTTPException) as error:
        raise FetchError(f"{url}: {_reason(error, STALL_TIMEOUT)}") from None


def _open(url: str, timeout: float) -> Any:
    # Some servers reject urllib's default User-Agent.
    return urlopen(Request(url, headers={"User-Agent": "oxide-lab"}), timeout=timeout)


def _reason(error: Exception, timeout: float) -> str:
    cause = getattr(error, "reason", error)
    if isinstance(cause, TimeoutError):
        return f"timed out after {timeout:g} s"
    return getattr(cause, "strerror", None) or str(cause) or type(cause).__name__


def _chunks(source: IO[bytes] | HTTPResponse, stop: threading.Event) -> Iterator[bytes]:
    while chunk := source.read(1 << 18):
        if stop.is_set():
            raise InterruptedError
        yield chunk
