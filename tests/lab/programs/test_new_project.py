"""Users' projects, created as the README describes. The tests build on each other."""

import json
import re
import shlex
import shutil
import subprocess
import sys
import tomllib
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from lab import api
from lab.instance import Lab
from oxide_components.commands.manual import contents, look_up, pages
from oxide_components.commands.new.config_paths import set_path
from oxide_components.commands.new.stack_file import COMMENTS
from oxide_components.engine.oxide_version import VERSION
from tests.lab.helpers.addons import deploy_web, save_passphrase
from tests.lab.helpers.node_events import of_stack
from tests.lab.helpers.packages import copied_package, git, git_repository, uv
from tests.lab.helpers.quick_start import (
    ACCESS,
    GET_NODES,
    UP,
    answers,
    lab_settings_command,
    new_from,
)
from tests.lab.helpers.stacks import Stack, ready_rows, run_shell
from tests.lab.helpers.terminal import opened_terminal
from tests.support import ROOT
from tests.support.documented_commands import documented
from tests.support.released import LAST, WHEELS
from tests.support.soak import SOAK, only_in_soak
from tests.support.stack_files import schema_errors

pytestmark = pytest.mark.usefixtures("uv_on_path")

NEXT_COMMANDS = (UP, ACCESS, GET_NODES)
NODES = 5 if SOAK else 2
COST = "44.95 to 179.95 EUR" if SOAK else "17.98 to 71.98 EUR"


def _without_gnu_tools(folder: Path) -> str:
    """A shell line that disables the tools that behave differently on macOS."""
    stubs = folder.parent / "stubs"
    stubs.mkdir(exist_ok=True)
    for name in ("sed", "realpath"):
        (stubs / name).write_text(f"#!/bin/sh\necho {name} is not portable >&2\nexit 1\n")
        (stubs / name).chmod(0o755)
    # Bypass the shim of a version manager, which can call those tools itself.
    (stubs / "python3").unlink(missing_ok=True)
    (stubs / "python3").symlink_to(Path(sys.executable).resolve())
    return f"export PATH={shlex.quote(str(stubs))}:$PATH"


@pytest.fixture(scope="module")
def without_downloads(tmp_path_factory: pytest.TempPathFactory) -> str:
    """A shell line that gives `bin/new` Oxide's dependencies from the tests' virtualenv."""
    (site,) = (ROOT / ".venv").glob("lib/python*/site-packages")
    links = tmp_path_factory.mktemp("dependencies")
    for entry in site.iterdir():
        if not re.match(r"oxide|__editable__|pip\b|setuptools|wheel", entry.name):
            (links / entry.name).symlink_to(entry)
    return f"export PIP_NO_DEPS=1 PYTHONPATH={links}"


def _folder(factory: pytest.TempPathFactory) -> Path:
    folder = factory.mktemp("home") / "my clusters"
    folder.mkdir()
    return folder


def _run_with_lab_settings(lab: Lab, project: Path, *commands: str) -> str:
    script = [
        _without_gnu_tools(project.parent),
        f"cd {project.name}",
        "unset HCLOUD_TOKEN",
        lab_settings_command(lab),
        "pulumi config set deletionProtection false",
        *commands,
    ]
    process = run_shell(lab, project.parent, "\n".join(script))
    assert process.returncode == 0, process.stdout
    return process.stdout


def _create_cluster(lab: Lab, project: Path) -> str:
    """Type README's other commands, and return their output."""
    return _run_with_lab_settings(lab, project, *NEXT_COMMANDS)


def _fresh_clone(stack: Stack, folder: Path) -> Stack:
    """The project as a colleague gets it, who has only its repository and has installed nothing."""
    shutil.rmtree(stack.project / ".git", ignore_errors=True)
    git_repository(stack.project)
    git(folder, "clone", stack.project, "clone")
    clone = Stack(stack.lab, folder / "clone", stack.name)
    clone.ok("stack", "select", stack.name)
    return clone


def _committed(project: Path) -> bytes:
    files = git(project, "ls-files").splitlines()
    return b"".join((project / name).read_bytes() for name in files)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return _folder(tmp_path_factory)


@pytest.fixture(scope="module")
def built_wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Oxide's wheel. uv builds the sdist, and then the wheel from it."""
    folder = tmp_path_factory.mktemp("built")
    uv("build", "--out-dir", folder, copied_package(folder / "source"))
    return next(folder.glob("*.whl"))


@pytest.fixture(scope="module")
def screen(lab: Lab, folder: Path, built_wheel: Path) -> str:
    """`oxide new` from a wheel that is then deleted, in a new account with cx and cax sold out."""
    api.plan_fault(lab, {"kind": "sold_out", "server_type": "cx*,cax*"})
    api.plan_fault(lab, {"kind": "limit", "servers": NODES})
    wheel = Path(shutil.copy(built_wheel, folder.parent))
    with opened_terminal(lab, folder) as terminal:
        screen = terminal.run(new_from(wheel), answers(lab) if SOAK else answers(lab, "1", "1"))
    wheel.unlink()
    return screen


@pytest.fixture(scope="module")
def project(lab: Lab, folder: Path, screen: str) -> Iterator[Stack]:
    _run_with_lab_settings(lab, folder / "prod")
    stack = Stack(lab, folder / "prod", "prod")
    yield stack
    # Other files of this lab use README's names too.
    stack.ok("stack", "rm", "--yes", "--force", "prod")


@pytest.fixture(scope="module")
def cluster(project: Stack) -> None:
    """Deploy the project. Outside a soak, only test_quick_start.py deploys a new project."""
    output = _create_cluster(project.lab, project.project)
    assert ready_rows(output) == NODES
    assert f"Monthly cost of the cluster: {COST}" in output


def test_the_screen_has_questions_then_one_line_of_progress_then_readmes_commands(
    lab: Lab, folder: Path, screen: str
) -> None:
    own = screen[screen.index("Hetzner API token") :]
    questions, progress, steps = re.split(r"(?m)^(Installing .*)$", own)

    assert re.search(rf"cpx32 +4 +8 GB +35.49 +{NODES * 35.49:.2f}", questions), screen
    assert f"will cost {COST}" in questions
    assert re.fullmatch(r".*\.\.\. done in \d+ s\.", progress)
    commands = [line.strip() for line in steps.splitlines() if line[:1] == " "]
    assert commands == [shlex.join(["cd", str(folder / "prod")]), *NEXT_COMMANDS]
    assert len(own.splitlines()) <= 30
    assert max(map(len, own.splitlines())) <= 120
    assert lab.token not in screen


@only_in_soak
@pytest.mark.usefixtures("cluster")
def test_the_nodes_have_the_type_and_location_that_the_user_has_chosen(project: Stack) -> None:
    assert [server.server_type.name for server in project.cloud.servers.get_all()] == [
        "cpx32"
    ] * NODES
    assert {server.location.name for server in project.cloud.servers.get_all()} == {"fsn1"}


@only_in_soak
@pytest.mark.usefixtures("cluster")
def test_load_balancers_and_volumes_work_after_the_first_up(project: Stack) -> None:
    deploy_web(project)


def test_a_new_project_locks_the_tested_versions(project: Stack) -> None:
    packages = tomllib.loads((project.project / "uv.lock").read_text())["package"]
    locked = {(package["name"], package["version"]) for package in packages}

    assert locked >= set(re.findall(r"(?m)^(\S+)==(\S+)", (ROOT / "requirements.txt").read_text()))


@only_in_soak
@pytest.mark.usefixtures("cluster")
def test_oxide_docs_prints_the_section_that_an_error_of_a_second_stack_cites(
    project: Stack,
) -> None:
    project.ok("stack", "init", "second", "--copy-config-from", "prod")
    project.ok("config", "set", "clusterName", "prod")
    refused = project.run("preview")
    project.ok("stack", "rm", "--yes", "second")
    project.ok("stack", "select", "prod")
    citation = re.findall(r"docs/restore\.md#\S+", refused.text)[0]

    section = project.oxide("docs", citation).stdout

    assert refused.code != 0
    assert section == look_up(citation)
    assert section.startswith("##")
    assert project.oxide("docs").stdout == contents()


def test_the_stack_file_stays_valid_and_keeps_its_comments_when_pulumi_edits_it(
    project: Stack,
) -> None:
    file = project.project / "Pulumi.prod.yaml"
    original = file.read_text()

    def problems() -> list[str]:
        (name,) = re.findall(r"\A# yaml-language-server: \$schema=(.+)", file.read_text())
        schema = json.loads((project.project / name).read_text())
        return schema_errors(schema, yaml.safe_load(file.read_text()))

    try:
        file.write_text(f"{original}  prod:apiHostname: api.example.com\n")
        assert "api.example.com" in project.ok("config", "get", "apiHostname").text
        assert problems() == []
        for command in (
            "set workers 4",
            "set --path cilium.hubble relay",
            "set --path --secret backup.bucket.secretKey s3cret",
            "set-all --plaintext deleteVolumes=true --plaintext 'adminCidrs=[\"current\"]'",
            "rm workers",
        ):
            project.ok("config", *shlex.split(command))
            assert problems() == [], command
            explained = re.findall(r"  # (.+)\n  prod:(\w+):", file.read_text())
            kept = [(text, key) for key, text in COMMENTS.items() if command != f"rm {key}"]
            assert explained == kept, command
        project.set("wokers", 4)
        (problem,) = problems()
        assert "'prod:wokers'" in problem
    finally:
        file.write_text(original)


def test_validation_sees_the_values_that_pulumi_stores(project: Stack, tmp_path: Path) -> None:
    texts = ["true", "True", "1", "-1", "+1", "0", "010", "1.20", "1e3", "", "a=b", "{}", "null"]
    values = {f"x:list[{index}]": text for index, text in enumerate(texts)}
    values |= {"x:top": "1", 'x:map["a.b:c"][0].d': "1", r'x:map["e\"f"]': "g", "x:map.0": "h"}
    predicted: dict[str, object] = {}
    for path, text in values.items():
        set_path(predicted, path, text)
    file = tmp_path / "config.yaml"

    flags = (f"--plaintext={path}={text}" for path, text in values.items())
    project.ok("config", "set-all", "--path", f"--config-file={file}", *flags)

    assert yaml.safe_load(file.read_text())["config"] == predicted


def test_completion_docs_and_schema_work_as_documented(project: Stack) -> None:
    readme = re.findall(r"(?m)^    (.*)", (project.project / "README.md").read_text())
    wanted = re.compile(r"bin/oxide (completion|docs|schema)")
    commands = [command for command in (*documented(), *readme) if wanted.search(command)]
    schema = (project.project / "stack.schema.json").read_text()

    process = run_shell(project.lab, project.project, "\n".join([*commands, "complete -p oxide"]))

    assert process.returncode == 0, process.stdout
    assert look_up("docs/backups.md#the-state") in process.stdout
    assert (project.project / "stack.schema.json").read_text() == schema


def test_the_token_is_not_committed(project: Stack) -> None:
    git_repository(project.project)

    assert project.lab.token.encode() not in _committed(project.project)


@only_in_soak
@pytest.mark.usefixtures("cluster")
def test_a_fresh_clone_needs_no_wheel_file_and_no_usable_python3(
    project: Stack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    python = Path(sys.executable).resolve()
    (tmp_path / f"python3.{sys.version_info.minor}").symlink_to(python)
    (tmp_path / "python3").symlink_to(shutil.which("false"))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    clone = _fresh_clone(project, tmp_path)

    assert clone.ok("refresh", "--yes", "--skip-preview").changes.keys() <= {"updated"}
    assert clone.planned() == {}


@only_in_soak
@pytest.mark.parametrize("layout", ["workspace", "activated"])
@pytest.mark.usefixtures("cluster")
def test_a_project_runs_with_an_environment_elsewhere(
    project: Stack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, layout: str
) -> None:
    clone = _fresh_clone(project, tmp_path)
    (clone.project / "uv.lock").unlink()
    file = clone.project / "Pulumi.yaml"
    described = yaml.safe_load(file.read_text())
    if layout == "workspace":
        del described["runtime"]["options"]["virtualenv"]
        (tmp_path / "pyproject.toml").write_text('[tool.uv.workspace]\nmembers = ["clone"]\n')
        uv("lock", "--directory", tmp_path)
    else:
        described["runtime"] = "python"
        uv("pip", "install", "--python", project.project / ".venv", "pip")
        monkeypatch.setenv("PATH", str(project.project / ".venv" / "bin"), prepend=":")
    file.write_text(yaml.safe_dump(described))

    assert clone.planned() == {}
    assert clone.oxide("secrets").returncode == 0
    assert not (clone.project / ".venv").exists()


def test_updating_a_project_changes_only_its_oxide_version(
    project: Stack, built_wheel: Path, without_downloads: str
) -> None:
    def files() -> dict[str, bytes]:
        return {
            file.name: file.read_bytes() for file in project.project.iterdir() if file.is_file()
        }

    before = files()
    folder = project.project.parent
    (folder / "oxide").symlink_to(ROOT)
    with_bin_new = (
        f"{_without_gnu_tools(folder)}\n({without_downloads}; oxide/bin/new prod) && cd prod"
    )
    script = f"{with_bin_new if SOAK else new_from(built_wheel)} && pulumi install"
    process = run_shell(project.lab, folder, script)
    after = files()

    assert process.returncode == 0, process.stdout
    (old,) = before.keys() - after.keys()
    (new,) = after.keys() - before.keys()
    assert new != old
    assert after["pyproject.toml"] == before["pyproject.toml"].replace(old.encode(), new.encode())
    (installed,) = project.project.glob(".venv/lib/python*/site-packages/oxide_components-*")
    assert new.startswith(installed.name.removesuffix(".dist-info") + "-")
    assert project.oxide("docs").stdout == contents()


@only_in_soak
@pytest.mark.usefixtures("cluster")
def test_an_updated_project_changes_only_its_provider(project: Stack) -> None:
    # The provider records the new build, so that colleagues with the old one are stopped.
    assert project.planned() == {("update", "pulumi:providers:oxide"): 1}
    assert project.up().changes == {"updated": 1}


@only_in_soak
@pytest.mark.usefixtures("cluster")
def test_a_destroy_also_deletes_the_load_balancers_of_services(
    project: Stack, tmp_path: Path
) -> None:
    save_passphrase(project)
    _fresh_clone(project, tmp_path).destroy()

    assert project.cloud.servers.get_all(label_selector="cluster=prod") == []
    assert project.cloud.load_balancers.get_all() == project.cloud.ssh_keys.get_all() == []


@only_in_soak
def test_oxide_from_a_git_url_is_installed_once_and_names_its_commit(
    repository: tuple[Path, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source, url = repository
    commit = git(source, "rev-parse", "HEAD")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "315532800")  # as in a shell of Nix
    uv("init", "--bare", "--name=prod", "--python", sys.executable)
    uv("add", "--constraints", ROOT / "requirements.txt", f"oxide-components @ git+{url}@{commit}")

    command = ["uv", "run", "oxide", "--version"]
    process = subprocess.run(command, check=True, capture_output=True, text=True)

    assert "installed" not in process.stderr.lower()
    assert process.stdout == f"oxide {VERSION} (commit {commit[:8]})\n"


@only_in_soak
def test_a_project_from_a_git_url_depends_on_its_commit(
    lab: Lab,
    repository: tuple[Path, str],
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    api.plan_fault(lab, {"kind": "sold_out", "server_type": "cx*,cax*"})
    (source, url) = repository
    folder = _folder(tmp_path_factory)
    script = new_from(f"git+{url.replace('//', '//me:s3cret@')}", "small")
    with opened_terminal(lab, folder) as terminal:
        terminal.run(script, answers(lab, "1", "0"))
    stack = Stack(lab, folder / "small", "small")

    assert ready_rows(_create_cluster(lab, stack.project)) == 1
    assert _fresh_clone(stack, _folder(tmp_path_factory)).planned() == {}
    sources = tomllib.loads((stack.project / "pyproject.toml").read_text())["tool"]["uv"]["sources"]
    assert sources == {"oxide-components": {"git": url, "rev": git(source, "rev-parse", "HEAD")}}
    assert list(stack.project.glob("*.whl")) == []
    assert stack.oxide("docs").stdout == contents()
    assert b"s3cret" not in _committed(stack.project)
    stack.destroy()

    git(source, "commit", "--allow-empty", "-m", "Second")
    process = run_shell(lab, folder, f"{script}\npulumi install")
    assert process.returncode == 0, process.stdout
    (installed,) = stack.project.glob(".venv/lib/python*/site-packages/oxide_components-*")
    assert installed.stem.endswith(git(source, "rev-parse", "HEAD")[:8])


@only_in_soak
def test_the_commands_that_generate_only_prints_finish_the_project(
    lab: Lab, without_downloads: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    folder = _folder(tmp_path_factory)
    process = run_shell(
        lab, folder, f"{without_downloads}\n{ROOT}/bin/new later -g -c workers=1 --offline"
    )
    assert process.returncode == 0, process.stdout
    steps = re.findall(r"(?m)^    (.*)", process.stdout.partition("pulumi up")[0])

    process = run_shell(lab, folder, "\n".join(steps), lab.token)

    assert process.returncode == 0, process.stdout
    stack = Stack(lab, folder / "later", "later")
    assert stack.ok("config", "get", "workers").text.strip() == "1"
    assert stack.ok("config", "get", "hcloud:token").text.strip() == lab.token


@only_in_soak
def test_a_project_with_secrets_and_an_older_talos_passes_its_first_preview(
    lab: Lab, built_wheel: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    folder = _folder(tmp_path_factory)
    patch = "machine: {env: {PASSWORD: s3cret}}"
    settings = {
        "adminCidrs[0]": "127.0.0.0/8",
        "talosVersion": "v1.13.9",
        "addons.csi": "false",
        "addons.cloudController": "false",
        "cilium.chart": ROOT / "lab" / "charts" / "cilium",
        "talos.patches.all[0]": patch,
        "talos.patches.all[1]": "machine: {env: {A: b}}",
    }
    flags = shlex.join(f"-c{key}={value}" for key, value in settings.items())
    script = new_from(built_wheel, "older").replace(" new ", f" new {flags} ")

    process = run_shell(lab, folder, f"{script} && pulumi preview")

    assert process.returncode == 0, process.stdout
    stack = Stack(lab, folder / "older", "older")
    assert "s3cret" not in process.stdout + (stack.project / "Pulumi.older.yaml").read_text()
    assert stack.ok("config", "get", "--path", "talos.patches.all[0]").text.strip() == patch


@only_in_soak
def test_a_project_of_the_last_release_works_before_and_after_an_update_of_its_files(
    lab: Lab,
    built_wheel: Path,
    repository: tuple[Path, str],
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    api.clear_faults(lab)
    source, url = repository
    folder = _folder(tmp_path_factory)
    stack = Stack(lab, folder / "earlier", "earlier")
    flags = f"-c controlPlanes=1 -c workers=0 -c hcloud:token={lab.token}"
    process = run_shell(
        lab, folder, new_from(WHEELS[LAST], stack.name).replace(" new ", f" new {flags} ")
    )
    assert process.returncode == 0, process.stdout
    assert ready_rows(_create_cluster(lab, stack.project)) == 1
    assert stack.oxide("--version").stdout == f"oxide {LAST}\n"
    servers = [server.id for server in stack.cloud.servers.get_all()]
    restarts = of_stack(stack, "upgrade-begin", "reboot-begin")
    settings = (stack.project / "Pulumi.earlier.yaml").read_text()
    commit = git(source, "rev-parse", "HEAD")[:8]

    for update, version in {
        new_from(f"git+{url}", stack.name): f"{VERSION} (commit {commit})",
        f"cd earlier && uv add {built_wheel}": VERSION,
    }.items():
        process = run_shell(
            lab, folder, f"{update} && pulumi install && pulumi up && bin/oxide status"
        )

        assert process.returncode == 0, process.stdout
        assert stack.oxide("--version").stdout == f"oxide {version}\n"
        assert stack.planned() == {}
        assert [server.id for server in stack.cloud.servers.get_all()] == servers
        assert of_stack(stack, "upgrade-begin", "reboot-begin") == restarts
    assert (stack.project / "Pulumi.earlier.yaml").read_text() == settings
    for script in (ROOT / "template" / "bin").iterdir():
        assert (stack.project / "bin" / script.name).read_text() == script.read_text()
    stack.destroy()


def test_a_wheel_from_the_sdist_has_the_whole_manual(built_wheel: Path) -> None:
    with zipfile.ZipFile(built_wheel) as wheel:
        files = {name: wheel.read(name).decode() for name in wheel.namelist() if "/pages/" in name}
    assert {name.partition("/pages/")[2]: text for name, text in files.items()} == pages()


def test_the_links_of_the_description_for_pypi_are_absolute(built_wheel: Path) -> None:
    with zipfile.ZipFile(built_wheel) as wheel:
        (name,) = (name for name in wheel.namelist() if name.endswith("/METADATA"))
        links = re.findall(r"\]\((.*?)\)", wheel.read(name).decode())

    assert [link for link in links if not link.startswith(("https://", "#"))] == []
    files = re.findall(r"/blob/v[\d.]+/([^#\s]+)", "\n".join(links))
    assert "docs/ci.md" in files
    assert [file for file in files if not (ROOT / file).exists()] == []


def test_the_pictures_of_the_description_for_pypi_are_image_files(built_wheel: Path) -> None:
    with zipfile.ZipFile(built_wheel) as wheel:
        (name,) = (name for name in wheel.namelist() if name.endswith("/METADATA"))
        pictures = re.findall(r"!\[.*?\]\((.*?)\)", wheel.read(name).decode())

    assert pictures
    for url in pictures:
        assert (ROOT / url.partition(f"/raw/v{VERSION}/")[2]).is_file(), url
