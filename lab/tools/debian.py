"""Unpacks Debian's packages into directories; nothing is installed on this machine."""

import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from lab.tools.errors import InstallError

_SKIPPED_DEPENDENCIES = re.compile(
    r"lib([alt]|ub)san\d*|libitm\d*|libobjc.*|libgprofng.*|libclang1-.*|.*-dev|libc-dev-bin|dpkg|debconf|openssl|rpcsvc-proto"
)
"""Dependencies to skip, because only the packages' programs are needed."""


def unpack(packages: Sequence[str], into: Path, work: Path) -> None:
    """
    Unpacks packages and the dependencies of their programs.

    Args:
        packages: the package names.
        into: the target directory, which is recreated.
        work: the directory for downloads.

    Raises:
        InstallError: a package is not available.
    """
    status = work / "status"
    (work / "lists" / "partial").mkdir(parents=True, exist_ok=True)
    status.touch()
    for leftover in work.glob("*.deb"):
        leftover.unlink()
    # With separate lists and an empty status file, apt-get leaves the host unchanged and treats all
    # packages as missing.
    options = [f"-oDir::State::lists={work / 'lists'}", f"-oDir::State::status={status}"]
    _run("apt-get", *options, "-qq", "update", cwd=work)
    planned = _run(
        *("apt-get", *options, "-oDebug::NoLocking=1", "--no-install-recommends", "-s", "install"),
        *packages,
        cwd=work,
    )
    names = set(re.findall(r"^Inst (\S+)", planned, re.MULTILINE))
    wanted = sorted(
        name for name in names if name in packages or not _SKIPPED_DEPENDENCIES.fullmatch(name)
    )
    _run("apt-get", *options, "-qq", "download", *wanted, cwd=work)
    shutil.rmtree(into, ignore_errors=True)
    for folder in ("bin", "sbin", "lib", "lib64"):
        (into / "usr" / folder).mkdir(parents=True)
        (into / folder).symlink_to(f"usr/{folder}")
    for name in wanted:
        (package,) = work.glob(f"{name}_*.deb")
        _run("sh", "-c", _UNPACK, "sh", str(package), str(into), cwd=work)
        package.unlink()


_UNPACK = 'dpkg-deb --fsys-tarfile "$1" | tar -x --keep-directory-symlink --exclude="./usr/share/*" -C "$2"'


def _run(*command: str, cwd: Path) -> str:
    result = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        errors = result.stderr.strip().splitlines() or ["no output"]
        raise InstallError(f"{command[0]} failed: {errors[-1]}")
    return result.stdout
