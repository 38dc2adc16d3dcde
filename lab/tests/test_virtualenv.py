"""The installation on a system without python3-venv."""

import subprocess
import sys

import pytest

from lab import paths
from lab.tools import install, virtualenv
from lab.tools.errors import InstallError


@pytest.fixture(autouse=True)
def venv_without_pip(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "VENV", tmp_path / ".venv")
    monkeypatch.setattr(paths, "PYTHON", paths.VENV / "bin" / "python")
    monkeypatch.setattr(paths, "LOG", tmp_path)
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", paths.VENV], check=True)


def test_missing_python3_venv_is_reported_before_any_build(monkeypatch):
    monkeypatch.setitem(sys.modules, "ensurepip", None)
    monkeypatch.delenv("LAB_INSTALL", raising=False)
    monkeypatch.setattr(install, "_install", lambda *_: pytest.fail("a build has begun"))

    with pytest.raises(InstallError, match=r"apt install python3\.\d+-venv"):
        install.install()


def test_an_incomplete_virtualenv_gets_pip():
    virtualenv.create()

    assert subprocess.run([paths.PYTHON, "-m", "pip", "--version"], check=False).returncode == 0
