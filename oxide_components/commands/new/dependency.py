"""Makes a project depend on the running Oxide, at a fixed version."""

import json
import re
import shutil
import subprocess
from importlib.metadata import PathDistribution
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from oxide_components.common.facts.tools import OLDEST_PYTHON
from oxide_components.common.facts.versions import Minor
from oxide_components.common.formats import go_yaml
from oxide_components.errors import OxideError
from oxide_components.messages.redaction import without_credentials

from .wheel import repack

SITE: Final = Path(__file__).parents[3]
"""The directory that contains the running package."""

FILES: Final = Path(__file__).with_name("files")
"""The template and the locked versions, which setup.py puts here."""

UV_PAGE: Final = "https://docs.astral.sh/uv/"

_NAME: Final = "oxide-components"
_CONSTRAINTS: Final = "oxide-constraints.txt"
_OXIDE_LINE: Final = re.compile(r"^(?:oxide-components(?: @ |==)|\./oxide_components-).*", re.M)
_PYTHON_BOUND: Final = re.compile(r"""^(requires-python *= *["']>= *)3\.(\d+)[.\d]*""", re.M)
_TOOLCHAIN: Final = re.compile(r"""^[^#\n]*\btoolchain: *["']?(\w+)""", re.M)


def installation() -> Path:
    """Return the `.dist-info` directory of the running Oxide."""
    metadata = next(SITE.glob("oxide_components-*.dist-info"), None)
    if metadata is None or not FILES.is_dir():
        raise OxideError(f"this Oxide runs from a checkout; use {SITE / 'bin' / 'new'} instead")
    return metadata


def project_template() -> Any:
    """Return the content of the template's Pulumi.yaml."""
    return go_yaml.load((FILES / "template" / "Pulumi.yaml").read_text())


def check_dependency(project: Path) -> None:
    """Raise OxideError unless the existing project depends on Oxide."""
    if _uses_uv(project):
        file = project / "pyproject.toml"
        if _NAME not in file.read_text():
            raise OxideError(
                f"{file} does not install Oxide; run `uv add --frozen {_NAME}` there, and this "
                "command again, which then sets the source"
            )
        return
    file = project / "requirements.txt"
    if not file.exists() or not _OXIDE_LINE.search(_text_of(file)):
        raise OxideError(
            f"{file} does not install Oxide; add the line `{_NAME} @ new`, which this command then "
            "replaces"
        )


def add_oxide(project: Path) -> None:
    """Make the project depend on this Oxide and its tested versions, then delete older wheels."""
    metadata = installation()
    line = requirement(metadata) or f"./{repack(metadata, project).name}"
    if _uses_uv(project):
        _add_with_uv(project, line)
    else:
        _add_with_pip(project, line)
    for old in project.glob("oxide_components-*.whl"):
        if f"./{old.name}" != line:
            old.unlink()


def switch_to_pip(template: Path) -> None:
    (template / "pyproject.toml").unlink()
    (template / "requirements.txt").write_text(f"{_NAME} @ new\n")
    file = template / "Pulumi.yaml"
    file.write_text(file.read_text().replace("toolchain: uv", "toolchain: pip"))


def _uses_uv(project: Path) -> bool:
    """Return whether Pulumi installs the project with uv. It also detects uv by the lock file."""
    if not (project / "pyproject.toml").exists():
        return False
    if named := _TOOLCHAIN.search(_text_of(project / "Pulumi.yaml")):
        return named[1] == "uv"
    return any((folder / "uv.lock").exists() for folder in (project, *project.parents))


def _text_of(file: Path) -> str:
    """Like pip and Pulumi, accept the UTF-16 and the byte order marks of Windows."""
    return file.read_text(json.detect_encoding(file.read_bytes()), "replace")


def _add_with_pip(project: Path, line: str) -> None:
    shutil.copyfile(FILES / "requirements.txt", project / _CONSTRAINTS)
    requirements = (project / "requirements.txt").resolve()
    text = _OXIDE_LINE.sub(lambda _: line, _text_of(requirements))
    if f"-c {_CONSTRAINTS}" not in text:
        text = f"-c {_CONSTRAINTS}\n{text}"
    pending = requirements.with_suffix(".new")
    pending.write_text(text)
    pending.replace(requirements)


def _add_with_uv(project: Path, line: str) -> None:
    """Set Oxide's source in pyproject.toml, and lock the tested versions in uv.lock."""
    file = project / "pyproject.toml"
    original = file.read_text()
    try:
        file.write_text(_PYTHON_BOUND.sub(_supported_python, original))
        # Without this, uv would keep the old source for a version from the package index.
        if line.startswith(f"{_NAME}==") and _NAME in original:
            _uv(project, "remove", "--frozen", _NAME)
        _uv(project, "add", "--no-sync", "--constraints", str(FILES / "requirements.txt"), line)
    except BaseException:
        file.write_text(original)
        raise


def _supported_python(bound: re.Match[str]) -> str:
    """Raise a lower bound to Oxide's, because uv locks for every Python that a project allows."""
    if Minor(3, int(bound[2])) >= OLDEST_PYTHON:
        return bound[0]
    print(f"Oxide needs Python {OLDEST_PYTHON}: raising requires-python in pyproject.toml.")
    return f"{bound[1]}{OLDEST_PYTHON}"


def _uv(project: Path, *arguments: str) -> None:
    if shutil.which("uv") is None:
        raise OxideError(f"{project} uses uv, which is not on PATH; install it ({UV_PAGE})")
    process = subprocess.run(
        ["uv", *arguments], cwd=project, check=False, capture_output=True, text=True
    )
    if process.returncode != 0:
        reason = without_credentials(process.stderr.strip())
        raise OxideError(f"uv {arguments[0]} failed; fix the cause and run this again:\n{reason}")


def requirement(metadata: Path) -> str | None:
    """Return the line that installs the same Oxide on another computer, if there can be one."""
    package = PathDistribution(metadata)
    if origin := package.read_text("direct_url.json"):
        source = _fixed_source(json.loads(origin))
        return source and f"{_NAME} @ {source}"
    # `--find-links` records no origin either. Until Oxide is published, which replaces the
    # placeholder URLs, its name on PyPI could belong to a stranger.
    urls = package.metadata.get_all("Project-URL") or []
    is_release = "+" not in package.version and ".dev" not in package.version
    is_published = is_release and not any(".invalid/" in url for url in urls)
    return f"{_NAME}=={package.version}" if is_published else None


def _fixed_source(origin: dict[str, Any]) -> str | None:
    """Return the URL, without credentials, for the content of a `direct_url.json`."""
    url = urlsplit(origin["url"])
    # A query can be a signature, without which the URL does not work.
    if url.scheme not in ("https", "http", "ssh", "git") or url.query:
        return None
    user = f"{url.username}@" if url.scheme == "ssh" and url.username else ""
    public = f"{url.scheme}://{user}{url.netloc.rpartition('@')[2]}{url.path}"
    if vcs := origin.get("vcs_info"):
        inner = f"#subdirectory={origin['subdirectory']}" if "subdirectory" in origin else ""
        return f"{vcs['vcs']}+{public}@{vcs['commit_id']}{inner}"
    # The content of other archives, such as that of a branch, can change.
    if not url.path.endswith(".whl") or "@" in url.netloc:
        return None
    digest = origin.get("archive_info", {}).get("hashes", {}).get("sha256")
    return f"{public}#sha256={digest}" if digest else public
