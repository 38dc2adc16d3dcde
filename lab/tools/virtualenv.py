"""Creates the project's virtualenv."""

import os
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

from lab import paths
from lab.tools import stamps
from lab.tools.errors import InstallError
from lab.tools.progress import Progress

_STAMP = "virtualenv"

_LOCK = "requirements-dev.txt"


def is_current() -> bool:
    """Returns whether `.venv` is up to date."""
    return stamps.is_current(_STAMP, _input_hash(), [paths.PYTHON])


def install(progress: Progress) -> None:
    """
    Creates `.venv` with the project and the dependencies of its lab and tests.

    Raises:
        InstallError: pip failed.
    """
    if is_current():
        return
    with progress.step("installing Python packages into .venv"):
        create()
        _install_packages()
    stamps.record(_STAMP, _input_hash())


def check_python() -> None:
    """Raises InstallError if `.venv` is needed, and this Python cannot create it."""
    if not _has_pip() and find_spec("ensurepip") is None:
        raise InstallError(
            f"{sys.executable} cannot create a virtualenv, because it has no ensurepip. On Debian "
            f"and Ubuntu, run `sudo apt install python3.{sys.version_info.minor}-venv`"
        )


def create() -> None:
    """Creates `.venv`, or completes the one that a failed attempt has left."""
    check_python()
    if not _has_pip():
        _run([sys.executable, "-m", "venv", str(paths.VENV)], "creating .venv")


def _has_pip() -> bool:
    return paths.PYTHON.exists() and paths.PYTHON.with_name("pip").exists()


def _input_hash() -> str:
    files = (paths.ROOT / name for name in ("pyproject.toml", _LOCK))
    return stamps.digest([str(paths.VENV), *(file.read_bytes() for file in files)])


def _install_packages() -> None:
    python = str(paths.PYTHON)
    pip = [python, "-m", "pip", "install", "--disable-pip-version-check", "--quiet"]
    # The lock file is complete. --no-deps also lets `make lock` run after a version range has
    # changed.
    packages = ["--no-deps", "-r", _LOCK, "-e", "."]
    try:
        # uv does in seconds what takes pip a minute.
        _run([*pip, "-c", _LOCK, "uv"], "installing uv")
        uv = [python, "-m", "uv", "pip", "install", "--python", python, "--no-cache"]
        _run([*uv, *packages], "installing Python packages with uv")
    except InstallError:
        # Fall back to pip. uv ignores pip's settings, which may name the only reachable index.
        _run([*pip, *packages], "installing Python packages")


def _run(command: list[str], doing: str) -> None:
    log = paths.LOG / "virtualenv.log"
    log.parent.mkdir(parents=True, exist_ok=True)
    env = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    with log.open("w") as output:
        code = subprocess.run(
            command, cwd=paths.ROOT, env=env, stdout=output, stderr=subprocess.STDOUT, check=False
        ).returncode
    if code != 0:
        raise InstallError(f"{doing} failed: {_reason(log)} (see .lab/log/{log.name})")


def _reason(log: Path) -> str:
    lines = [line.strip() for line in log.read_text(errors="replace").splitlines() if line.strip()]
    errors = [line for line in lines if line.startswith("ERROR")]
    return (errors or lines or ["no output"])[-1]
