"""The installer builds pinned tools, uses compatible ones from PATH, and is idempotent."""

import os
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from lab import cli, paths
from lab.tools import install, launchers, on_path, real_nodes, stamps
from lab.tools.catalog import Executable, Tool, catalog, parse_version
from lab.tools.errors import InstallError
from lab.tools.progress import Progress, duration

Script = Callable[[Path, str], None]


@pytest.fixture
def script() -> Script:
    def write(file: Path, body: str) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"#!/bin/sh\n{body}\n")
        file.chmod(0o755)

    return write


@pytest.fixture
def lab_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Redirects the installation's paths to a temporary directory."""
    for name in ("BIN", "LOG", "STAMPS", "KUBERNETES", "PLUGINS"):
        monkeypatch.setattr(paths, name, tmp_path / "lab" / name.lower())
    monkeypatch.setattr(paths, "LAB", tmp_path / "lab")
    monkeypatch.setattr(paths, "ROOT", tmp_path)
    paths.BIN.mkdir(parents=True)
    return tmp_path


@pytest.fixture
def tool(lab_dir: Path, monkeypatch: pytest.MonkeyPatch) -> Tool:
    """A tool that yields one executable, and nothing else to install."""
    module = lab_dir / "module"
    module.mkdir()
    (module / "go.mod").write_text("module example\n")
    (module / "go.sum").write_text("")
    executable = Executable(
        package="example/cmd/thing",
        file=paths.BIN / "thing",
        version_arguments=("--version",),
        is_compatible=lambda version: version[:2] == (1, 2),
        companions=("companion",),
    )
    example_tool = Tool(name="thing", module=module, executables=[executable])
    monkeypatch.setattr(install, "upstream_tools", lambda: [example_tool])
    return example_tool


GO = """
[ "$1" = version ] && { echo go version go1.27.1 linux/amd64; exit; }
while [ "$1" != -o ]; do shift; done
echo built >> "$TEST_BUILDS"
echo product > "$2/thing"
"""


@pytest.fixture
def builds(lab_dir: Path, script: Script, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A Go that only counts builds; returns the file with a line for each."""
    script(lab_dir / "go-bin" / "go", GO)
    build_log = lab_dir / "builds"
    build_log.touch()
    monkeypatch.setenv("TEST_BUILDS", str(build_log))
    monkeypatch.setenv("PATH", f"{lab_dir / 'go-bin'}:{os.defpath}")
    return build_log


@pytest.mark.parametrize(
    ("text", "version"),
    [
        ("v3.250.0", (3, 250, 0)),
        ("Kubernetes v1.35.4\n", (1, 35, 4)),
        ("etcd Version: 3.6.4\nGit SHA: Not provided\n", (3, 6, 4)),
        ("v3.19.5+gabcdef0", (3, 19, 5)),
        ("Client Version: v1.32.4-dispatcher\nKustomize Version: v5.5.0", None),
        ("v1.14.0-alpha.1", None),
        ("no version here", None),
    ],
)
def test_the_release_version_is_parsed_from_tool_output(
    text: str, version: tuple[int, int, int] | None
) -> None:
    assert parse_version(text) == version


def test_every_tool_is_pinned_with_its_checksums() -> None:
    for tool in catalog():
        declared = (tool.module / "go.mod").read_text()
        assert (tool.module / "go.sum").stat().st_size > 0
        for executable in tool.executables:
            own = executable.package.startswith("./")
            assert own or executable.package in declared
            assert own or executable.version.startswith("v")


def test_a_tool_is_built_once(tool: Tool, builds: Path) -> None:
    install.install({"thing"})
    install.install({"thing"})

    assert builds.read_text() == "built\n"
    assert (paths.BIN / "thing").read_text() == "product\n"


def test_build_progress_counts_only_tools_that_are_not_installed_yet(
    tool: Tool,
    builds: Path,
    lab_dir: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    empty_tool = replace(tool, name="tools", executables=[])
    monkeypatch.setattr(install, "upstream_tools", lambda: [empty_tool, replace(tool, name="etcd")])
    monkeypatch.setattr("lab.tools.progress.NEWS_SECONDS", 0)
    monkeypatch.setattr("lab.tools.build._compiled", lambda _: 815)
    # This compiler runs until the installer has reported its progress.
    go = lab_dir / "go-bin" / "go"
    reported = lab_dir / "reported"
    wait = f"until [ -e '{reported}' ]; do sleep 0.1; done"
    go.write_text(go.read_text().replace("echo built", f"{wait}; echo built"))
    news = Progress.news
    monkeypatch.setattr(Progress, "news", lambda *arguments: (news(*arguments), reported.touch()))

    install.install({"tools", "etcd"})

    assert "50 % of the build (815 of about 1630 packages), " in capsys.readouterr().err


@pytest.mark.parametrize("only", [None, {"virtualenv"}], ids=["make up", "make env"])
def test_an_installation_does_not_wait_for_an_unrelated_build(
    tool: Tool, builds: Path, lab_dir: Path, monkeypatch: pytest.MonkeyPatch, only: set[str] | None
) -> None:
    extra = replace(tool.executables[0], file=paths.BIN / "extra")
    on_demand_tool = replace(tool, name="extra", executables=[extra], on_demand=True)
    monkeypatch.setattr(install, "upstream_tools", lambda: [on_demand_tool])
    monkeypatch.setattr(install, "own_programs", lambda: replace(tool, executables=[]))
    monkeypatch.setattr(install, "kubernetes_plugin", lambda: replace(tool, executables=[]))
    monkeypatch.setattr(install, "talos_plugin", lambda: replace(tool, executables=[]))
    monkeypatch.setattr(install.virtualenv, "install", lambda _: None)
    (paths.BIN / "pulumi").symlink_to("/usr/bin/true")
    # This compiler runs until the test closes the pipe.
    go = lab_dir / "go-bin" / "go"
    pipe = lab_dir / "pipe"
    os.mkfifo(pipe)
    go.write_text(go.read_text().replace("echo built", f"cat '{pipe}'; echo built"))

    with ThreadPoolExecutor(2) as threads:
        slow = threads.submit(install.install, {"extra"})
        with pipe.open("w"):
            threads.submit(install.install, only).result(timeout=20)
        slow.result()

    assert extra.file.read_text() == "product\n"


def test_two_installations_of_one_tool_build_it_once(tool: Tool, builds: Path) -> None:
    with ThreadPoolExecutor(2) as threads:
        list(threads.map(install.install, [{"thing"}] * 2))

    assert builds.read_text() == "built\n"


def test_only_the_virtualenv_is_installed_without_linux(
    lab_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    installed: list[object] = []
    monkeypatch.setattr("platform.system", lambda: "Darwin")
    monkeypatch.setattr(install.virtualenv, "install", installed.append)

    install.install({"virtualenv"})

    assert len(installed) == 1
    with pytest.raises(InstallError, match=r"needs Linux.*dev container"):
        install.install()


def test_an_on_demand_tool_is_installed_on_first_use(
    tool: Tool, builds: Path, script: Script, lab_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(install, "upstream_tools", lambda: [replace(tool, on_demand=True)])
    # With the tool's name, these would take its lock, and it would get no launcher.
    other = replace(tool, name="other", executables=[])
    monkeypatch.setattr(install, "own_programs", lambda: other)
    monkeypatch.setattr(install, "kubernetes_plugin", lambda: other)
    monkeypatch.setattr(install, "talos_plugin", lambda: other)
    monkeypatch.setattr(install.virtualenv, "install", lambda _: None)
    # An external Pulumi includes its language host.
    (paths.BIN / "pulumi").symlink_to("/usr/bin/true")
    installed = "echo '#!/bin/sh\necho thing \"$@\"' > lab/bin/thing"
    script(lab_dir / ".venv/bin/python", f'echo "$@" >> asked; {installed}')

    install.install()

    assert builds.read_text() == ""
    for _ in range(2):
        result = subprocess.run(
            [paths.BIN / "thing", "a b"], capture_output=True, text=True, check=True
        )
        assert result.stdout == "thing a b\n"
    assert (lab_dir / "asked").read_text() == "-m lab install thing\n"


def test_lab_install_never_forbids_installation(
    tool: Tool, builds: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LAB_INSTALL", "never")

    with pytest.raises(InstallError, match=r"thing is not installed.*make test-all"):
        install.install({"thing"})
    assert builds.read_text() == ""


def test_real_nodes_are_rejected_in_one_sentence_without_root(
    lab_dir: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    before = sorted(lab_dir.rglob("*"))

    assert cli.main(["install", "real-nodes"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("lab: real nodes need root")
    assert sorted(lab_dir.rglob("*")) == before


@pytest.mark.parametrize(
    ("files", "is_usable"),
    [
        ({"memory": ""}, True),
        ({"cgroup.controllers": "cpu memory pids", "cgroup.procs": "1\n"}, True),
        ({"cgroup.controllers": "cpu pids", "cgroup.procs": "1\n"}, False),
        ({"cgroup.controllers": "memory", "cgroup.type": "domain", "cgroup.procs": "1\n"}, False),
        ({"cgroup.controllers": "memory", "cgroup.type": "domain", "cgroup.procs": ""}, True),
        ({}, False),
    ],
)
def test_real_nodes_accept_both_versions_of_cgroups(
    tmp_path: Path, files: dict[str, str], is_usable: bool
) -> None:
    root = tmp_path / "cgroup"
    root.mkdir()
    for name, text in files.items():
        (root / name).write_text(text)

    assert real_nodes.has_cgroups(root) is is_usable


@pytest.mark.parametrize(
    ("system", "release", "is_missing"),
    [("Linux", "6.12.122+deb12", True), ("Linux", "6.15.0", False), ("Darwin", "25.1.0", True)],
)
def test_real_nodes_need_a_recent_kernel(
    monkeypatch: pytest.MonkeyPatch, system: str, release: str, is_missing: bool
) -> None:
    monkeypatch.setattr(os, "uname", lambda: os.uname_result((system, "", release, "", "")))

    assert ("Linux 6.15 or newer" in real_nodes.missing()) is is_missing


def test_a_changed_pin_builds_again(tool: Tool, builds: Path) -> None:
    install.install({"thing"})
    (tool.module / "go.sum").write_text("changed")
    install.install({"thing"})

    assert builds.read_text() == "built\nbuilt\n"


def test_a_compatible_tool_on_path_is_linked(
    tool: Tool, builds: Path, script: Script, lab_dir: Path
) -> None:
    script(lab_dir / "go-bin" / "thing", "echo thing v1.2.9")
    script(lab_dir / "go-bin" / "companion", "")

    install.install({"thing"})

    for name in ("thing", "companion"):
        assert (paths.BIN / name).resolve() == lab_dir / "go-bin" / name
    assert builds.read_text() == ""


def test_an_incompatible_tool_on_path_is_ignored(
    tool: Tool, script: Script, lab_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script(lab_dir / "other" / "thing", "echo thing v1.3.0")
    script(lab_dir / "other" / "companion", "")
    monkeypatch.setenv("PATH", f"{lab_dir / 'other'}:{os.defpath}")

    assert on_path.find(tool.executables[0]) is None


def test_a_tool_on_path_without_its_companion_is_ignored(
    tool: Tool, script: Script, lab_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script(lab_dir / "other" / "thing", "echo thing v1.2.3")
    monkeypatch.setenv("PATH", f"{lab_dir / 'other'}:{os.defpath}")

    assert on_path.find(tool.executables[0]) is None


def test_a_failed_build_reports_the_compiler_error_and_the_log(
    tool: Tool, builds: Path, script: Script, lab_dir: Path
) -> None:
    broken = "echo '# example/cmd/thing'; echo 'main.go:3:1: syntax error'; exit 1"
    script(
        lab_dir / "go-bin" / "go",
        f'[ "$1" = version ] && {{ echo go version go1.27.1 linux/amd64; exit; }}\n{broken}',
    )

    with pytest.raises(
        InstallError, match=r"main\.go:3:1: syntax error \(see lab/log/thing\.log\)"
    ):
        install.install({"thing"})
    assert not (paths.BIN / "thing").exists()


@pytest.mark.parametrize(
    ("go", "problem"),
    [(None, "there is no Go on PATH"), ("go1.22.4", "needs Go 1.27, found go version go1.22.4")],
)
def test_a_missing_or_old_go_fails_with_installation_advice(
    tool: Tool,
    script: Script,
    lab_dir: Path,
    monkeypatch: pytest.MonkeyPatch,
    go: str | None,
    problem: str,
) -> None:
    if go:
        script(lab_dir / "old" / "go", f"echo go version {go} linux/amd64")
    monkeypatch.setenv("PATH", f"{lab_dir / 'old'}:/nonexistent")

    with pytest.raises(InstallError, match=f"{problem}.*install Go 1.27 or newer"):
        install.install({"thing"})


def test_the_python_exec_script_is_installed_with_an_empty_go_module_cache(
    script: Script, lab_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After `go clean -modcache`, `go list` names no directory, and succeeds."""
    name = "pulumi-language-python-exec"
    sdk = lab_dir / "sdk"
    script(sdk / "python" / "cmd" / name, "start")
    script(
        lab_dir / "new" / "go", f"""if [ "$2" = download ]; then echo '{{"Dir": "{sdk}"}}'; fi"""
    )
    monkeypatch.setenv("PATH", str(lab_dir / "new"))

    launchers.place_program_starter()

    assert "start" in (paths.BIN / name).read_text()


def test_the_source_digest_ignores_go_test_files(tmp_path: Path) -> None:
    (tmp_path / "main.go").write_text("package main")
    before = stamps.source_digest(tmp_path)

    (tmp_path / "main_test.go").write_text("package main")
    assert stamps.source_digest(tmp_path) == before
    (tmp_path / "embedded.yaml").write_text("a: 1")
    assert stamps.source_digest(tmp_path) != before


@pytest.mark.parametrize(
    ("seconds", "text"), [(0.44, "0.4 s"), (12.4, "12 s"), (125, "2:05 min"), (59.9, "60 s")]
)
def test_durations_are_formatted_in_seconds_or_minutes(seconds: float, text: str) -> None:
    assert duration(seconds) == text
