"""Upstream releases are downloaded and verified, or else built. Unreachable servers time out."""

import hashlib
import os
import signal
import socket
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from lab import paths
from lab.tests import release_server
from lab.tests.release_server import PROGRAM, ReleaseServer
from lab.tools import download, fetch, install, releases
from lab.tools.catalog import Executable, catalog, own_programs
from lab.tools.download import Downloads
from lab.tools.errors import InstallError
from lab.tools.progress import Progress
from lab.tools.publish import publish
from lab.tools.releases import Release


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ReleaseServer]:
    """A mirror, and an empty installation directory."""
    monkeypatch.setattr(paths, "LAB", tmp_path / "lab")
    for name in ("BIN", "DOWNLOADS", "PLUGINS", "KUBERNETES", "LOG", "STAMPS"):
        monkeypatch.setattr(paths, name, paths.LAB / name.lower())
    monkeypatch.delenv("LAB_TOOLS", raising=False)
    with release_server.running() as running:
        monkeypatch.setenv("LAB_MIRROR", f"{running.url}/")
        yield running


@pytest.fixture
def short_stall_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the stall timeout, but keep it above the pauses of a busy machine."""
    monkeypatch.setattr(fetch, "STALL_TIMEOUT", 2)


def try_download(name: str, release: Release, *companions: str) -> bool:
    """Returns whether a program was downloaded."""
    executable = Executable(
        package="", file=paths.BIN / name, release=release, companions=companions
    )
    return Downloads(Progress()).install([executable]) == []


def temporary_dirs() -> list[Path]:
    return list(paths.LAB.glob("build-*"))


def test_release_urls_follow_upstream_naming(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("platform.machine", lambda: "x86_64")
    pulumi = "github.com/pulumi/pulumi/releases/download/v3.250.0"
    talos = "github.com/pulumiverse/pulumi-talos/releases/download/v0.8.1"
    etcd = "github.com/etcd-io/etcd/releases/download/v3.6.9"
    kubectl = "dl.k8s.io/release/v1.35.4/bin/linux/amd64/kubectl"

    yaml_host = "github.com/pulumi/pulumi-yaml/releases/download/v1.36.0"
    assert releases.pulumi_yaml("v1.36.0") == Release(
        f"{yaml_host}/pulumi-language-yaml-v1.36.0-linux-amd64.tar.gz",
        f"{yaml_host}/pulumi-yaml-1.36.0-checksums.txt",
    )
    assert releases.pulumi("v3.250.0") == Release(
        f"{pulumi}/pulumi-v3.250.0-linux-x64.tar.gz", f"{pulumi}/pulumi-3.250.0-checksums.txt"
    )
    assert releases.plugin("talos", "0.8.1", "github://api.github.com/pulumiverse") == Release(
        f"{talos}/pulumi-resource-talos-v0.8.1-linux-amd64.tar.gz",
        f"{talos}/pulumi-talos_0.8.1_checksums.txt",
    )
    assert releases.etcd("v3.6.9") == Release(
        f"{etcd}/etcd-v3.6.9-linux-amd64.tar.gz", f"{etcd}/SHA256SUMS"
    )
    assert releases.kubernetes("v1.35.4", "kubectl") == Release(kubectl, f"{kubectl}.sha256")


@pytest.mark.parametrize(
    "text",
    [
        "a" * 64,
        f"{'b' * 64}  other.tar.gz\n{'a' * 64}  one.tar.gz\n",
        f"{'b' * 64} *other.tar.gz\n{'a' * 64} *one.tar.gz\n",
        f"{'b' * 64}  ./another-one.tar.gz\n{'a' * 64}  ./one.tar.gz\n",
    ],
)
def test_a_checksum_is_found_in_every_form_that_upstream_uses(text: str) -> None:
    assert releases.checksum_of("one.tar.gz", text) == "a" * 64


@pytest.mark.parametrize(
    "text", ["", "<html>Log in</html>", "a" * 63, f"{'a' * 64}  one.tar.gz.sig"]
)
def test_a_malformed_or_unrelated_checksum_is_ignored(text: str) -> None:
    assert releases.checksum_of("one.tar.gz", text) is None


def test_only_the_program_and_its_companions_are_unpacked(server: ReleaseServer) -> None:
    pulumi = releases.pulumi("v3.250.0")
    server.publish(pulumi, "pulumi", "pulumi-language-go", "pulumi-language-python")

    assert try_download("pulumi", pulumi, "pulumi-language-python")

    programs = sorted(paths.BIN.iterdir())
    assert [file.name for file in programs] == ["pulumi", "pulumi-language-python"]
    assert all(file.read_bytes() == PROGRAM and os.access(file, os.X_OK) for file in programs)
    files = [file for file in paths.LAB.rglob("*") if file.is_file() and not file.is_symlink()]
    assert sorted(files) == [file.resolve() for file in programs]


def test_a_wrong_checksum_keeps_the_old_program(
    server: ReleaseServer, capsys: pytest.CaptureFixture[str]
) -> None:
    kubectl = releases.kubernetes("v1.35.4", "kubectl")
    server.publish(kubectl)
    server.files[kubectl.checksum] = b"0" * 64
    paths.BIN.mkdir(parents=True)
    (paths.BIN / "kubectl").write_text("old")

    assert not try_download("kubectl", kubectl)

    checksum = hashlib.sha256(PROGRAM).hexdigest()
    assert capsys.readouterr().err.splitlines()[-1] == (
        f"  kubectl: {server.url}/{kubectl.path}: its checksum is {checksum}, not {'0' * 64}; "
        "building instead"
    )
    assert (paths.BIN / "kubectl").read_text() == "old"
    assert temporary_dirs() == []


@pytest.mark.parametrize(
    ("fault", "problem"),
    [("cut", "truncated after 500 of 1000 bytes"), ("stalls", "timed out after 2 s")],
)
def test_a_truncated_or_stalled_download_is_reported_with_its_url(
    server: ReleaseServer,
    short_stall_timeout: None,
    capsys: pytest.CaptureFixture[str],
    fault: str,
    problem: str,
) -> None:
    talosctl = releases.talosctl("v1.13.9")
    server.publish(talosctl)
    server.faults[talosctl.path] = fault

    assert not try_download("talosctl", talosctl)

    message = f"  talosctl: {server.url}/{talosctl.path}: {problem}; building instead"
    assert message in capsys.readouterr().err.splitlines()
    assert temporary_dirs() == []


def test_a_request_without_a_response_times_out(
    server: ReleaseServer, short_stall_timeout: None, capsys: pytest.CaptureFixture[str]
) -> None:
    helm = releases.helm("v3.19.5")
    server.publish(helm, "helm")
    server.faults[helm.checksum] = "silent"

    assert not try_download("helm", helm)

    assert f"{helm.checksum}: timed out after 2 s" in capsys.readouterr().err


def test_an_unreachable_server_is_probed_and_reported_once(
    server: ReleaseServer, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(download, "PROBE_TIMEOUT", 0.5)
    probe = Mock(wraps=fetch.connection_error)
    monkeypatch.setattr(download, "connection_error", probe)
    tools = [
        Executable(package="", file=paths.BIN / "helm", release=releases.helm("v3.19.5")),
        Executable(package="", file=paths.BIN / "etcd", release=releases.etcd("v3.6.9")),
    ]
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        monkeypatch.setenv("LAB_MIRROR", f"http://{address}")
        downloads = Downloads(Progress())
        for _ in range(10):
            assert downloads.install(tools) == tools
        assert probe.call_count == 1
    assert Downloads(Progress()).install(tools) == tools

    assert capsys.readouterr().err.splitlines() == [
        f"  {address} cannot be reached (timed out after 0.5 s); building instead",
        f"  {address} cannot be reached (Connection refused); building instead",
    ]


INTERRUPTED = """
import sys
from pathlib import Path
from lab import paths
from lab.tools import releases
from lab.tools.catalog import Executable
from lab.tools.download import Downloads
from lab.tools.progress import Progress

paths.LAB = Path(sys.argv[1])
helm = Executable(package="", file=paths.LAB / "helm", release=releases.helm("v3.19.5"))
Downloads(Progress()).install([helm])
"""


def test_an_interrupted_download_leaves_nothing(server: ReleaseServer) -> None:
    helm = releases.helm("v3.19.5")
    server.publish(helm, "helm")
    server.faults[helm.path] = "stalls"
    child = subprocess.Popen(
        [sys.executable, "-c", INTERRUPTED, str(paths.LAB)], stderr=subprocess.PIPE, cwd=paths.ROOT
    )
    while not list(paths.LAB.glob("*/*/download")):
        time.sleep(0.01)

    child.send_signal(signal.SIGINT)

    assert b"KeyboardInterrupt" in child.communicate(timeout=10)[1]
    assert list(paths.LAB.iterdir()) == []


@pytest.fixture
def go_calls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Puts only a failing `go` on PATH, and returns the file that logs its calls."""
    calls = tmp_path / "calls"
    calls.touch()
    go = tmp_path / "path" / "go"
    go.parent.mkdir()
    go.write_text(f"#!/bin/sh\necho called >> {calls}\necho go1.27.1\n[ $1 = version ]\n")
    go.chmod(0o755)
    monkeypatch.setenv("PATH", str(go.parent))
    return calls


@pytest.fixture
def full_mirror(server: ReleaseServer, monkeypatch: pytest.MonkeyPatch) -> ReleaseServer:
    """A mirror with all that the lab installs."""
    known = dict.fromkeys(releases._KWOK, hashlib.sha256(PROGRAM).hexdigest())
    monkeypatch.setattr(releases, "_KWOK", known)
    programs: dict[Release, list[str]] = defaultdict(list)
    for executable in all_executables():
        assert executable.release
        programs[executable.release] += executable.names
    for release, names in programs.items():
        server.publish(release, *names)
    return server


TOOLS = {tool.name for tool in catalog()}


def all_executables() -> list[Executable]:
    return [executable for tool in catalog() for executable in tool.executables]


def test_nothing_is_compiled_if_all_downloads_succeed(
    full_mirror: ReleaseServer, go_calls: Path
) -> None:
    install.install(TOOLS)

    assert go_calls.read_text() == ""
    assert all(executable.file.read_bytes() == PROGRAM for executable in all_executables())
    assert (paths.BIN / "pulumi-language-python").read_bytes() == PROGRAM


def test_nothing_is_downloaded_twice(full_mirror: ReleaseServer, go_calls: Path) -> None:
    install.install(TOOLS)
    full_mirror.requested_paths.clear()
    for stamp in paths.STAMPS.iterdir():
        stamp.write_text("made from other pins")

    install.install(TOOLS)

    assert full_mirror.requested_paths == []


def test_a_failed_download_falls_back_to_a_build(
    full_mirror: ReleaseServer, go_calls: Path
) -> None:
    (helm,) = (executable for executable in all_executables() if executable.file.name == "helm")
    assert helm.release
    full_mirror.faults[helm.release.path] = "cut"

    with pytest.raises(InstallError, match="helm could not be built"):
        install.install(TOOLS)


def test_lab_tools_build_sends_no_request(
    full_mirror: ReleaseServer, go_calls: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LAB_TOOLS", "build")

    with pytest.raises(InstallError, match="could not be built"):
        install.install(TOOLS)

    assert full_mirror.requested_paths == []


def test_lab_tools_download_calls_no_compiler(
    server: ReleaseServer, go_calls: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LAB_TOOLS", "download")

    with pytest.raises(InstallError, match=r"helm: http.*HTTP 404 Not Found\): unset LAB_TOOLS"):
        install.install({"helm"})

    assert go_calls.read_text() == ""


def test_an_invalid_lab_tools_value_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LAB_TOOLS", "source")

    with pytest.raises(InstallError, match="LAB_TOOLS=source is neither `download` nor `build`"):
        install.install({"helm"})


def test_a_compatible_tool_on_path_is_preferred_to_a_download(
    full_mirror: ReleaseServer, go_calls: Path, tmp_path: Path
) -> None:
    helm = tmp_path / "path" / "helm"
    helm.write_text("#!/bin/sh\necho v3.19.0\n")
    helm.chmod(0o755)

    install.install({"helm"})

    assert (paths.BIN / "helm").readlink() == helm
    assert full_mirror.requested_paths == []


def test_a_published_lab_node_archive_can_be_installed(
    server: ReleaseServer, go_calls: Path, tmp_path: Path
) -> None:
    (tmp_path / "path" / "go").write_text(
        "#!/bin/sh\n[ $1 = version ] && { echo go1.27.1; exit; }\n"
        'while [ "$1" != -o ]; do shift; done\necho $GOARCH > "$2/node"\n'
    )
    publish(tmp_path / "made")
    for file in (tmp_path / "made").iterdir():
        server.files[f"oxide/{file.name}"] = file.read_bytes()

    release = own_programs().executables[0].release
    assert release
    assert try_download("lab-node", release)
    assert (paths.BIN / "lab-node").read_text() in ("amd64\n", "arm64\n")


def test_lab_node_is_downloaded_for_its_own_sources_only(
    server: ReleaseServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert releases.lab_node("a" * 64) != releases.lab_node("b" * 64)

    monkeypatch.delenv("LAB_MIRROR")
    assert releases.lab_node("a" * 64) is None
