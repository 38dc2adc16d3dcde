"""`oxide new` with a fake `pulumi`. programs/test_new_project.py runs it with the real one."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from ast import literal_eval
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components.commands.__main__ import main
from oxide_components.commands.new import dependency, questions
from oxide_components.commands.new.first_settings import first_settings
from tests.support import ROOT
from tests.support.released import LAST, WHEELS

OLD_WHEEL = "oxide_components-9.0.0+1-py3-none-any.whl"
COMMIT = "c0ffee" * 6 + "c0ff"
GIT = {"vcs_info": {"vcs": "git", "commit_id": COMMIT, "requested_revision": "main"}}
UNLISTED = {"kind": "listed_unavailable", "server_type": "cx*,cax*", "location": "nbg1,hel1"}

# Importing json or shutil would triple the time of each call.
PULUMI = """
import os, sys
words = [one for one in sys.argv[1:] if one != "--non-interactive"]
with open(sys.argv[0] + ".calls", "a") as calls:
    print(words, file=calls)
if " ".join(words).startswith(os.environ.get("FAILS", "nothing")):
    sys.exit("error: planted")
file = "config.txt"
config = eval(open(file).read()) if os.path.exists(file) else {}
match words:
    case ["whoami", *_]:
        print('{"url": "%s"}' % os.environ.get("BACKEND", "file://~"))
    case ["new", "--help", *flags]:
        sys.exit("error: unknown flag: --typo" if "--typo" in flags else 0)
    case ["new", template, *_]:
        import shutil
        # As Pulumi does from 3.282 on.
        if os.environ.get("PULUMI_OPTION_TRUST_TEMPLATE_PLUGINS") != "true":
            sys.exit("error: refusing to run template-supplied local plugins")
        project = shutil.copytree(template, words[words.index("--dir") + 1], dirs_exist_ok=True)
        text = open(f"{project}/Pulumi.yaml").read()
        text = text.replace("${PROJECT}", words[words.index("--name") + 1])
        open(f"{project}/Pulumi.yaml", "w").write(text)
    case ["config", "set-all", "--path", *pairs, "--stack", _]:
        print(dict(one.split("=", 2)[1:] for one in pairs), file=open(file, "w"))
    case ["config", "set", "--secret", "--path", key, *_]:
        print(config | {key: sys.stdin.read()}, file=open(file, "w"))
"""

UV = """
import os, sys
with open("uv.calls", "a") as calls:
    print(*sys.argv[1:], file=calls)
with open("pyproject.toml", "a") as file:
    print("#", sys.argv[1], file=file)
if os.environ.get("FAILS") == f"uv {sys.argv[1]}":
    sys.exit("error: planted at https://me:s3cret@example.com")
"""


class User:
    """Runs `oxide new` for one project. With answers, the user is at a terminal."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.patch = patch
        self.project = folder / "my clusters" / "prod"
        self.metadata = folder / "site" / "oxide_components-9.0.0+1.gabc.dist-info"
        self.prompts: list[str] = []

    def new(self, *options: str, answers: list[Any] | None = None) -> int:
        remaining_answers = list(answers or ())

        def answer(question: str) -> str:
            self.prompts.append(question)
            if isinstance(text := remaining_answers.pop(0), BaseException):
                raise text
            return text

        self.patch.setattr(sys.stdin, "isatty", lambda: answers is not None)
        self.patch.setattr("builtins.input", answer)
        self.patch.setattr(questions, "getpass", answer)
        code = main(["new", str(self.project), *options])
        assert remaining_answers == []
        return code

    def installed_from(self, url: str, **origin: object) -> None:
        (self.metadata / "direct_url.json").write_text(json.dumps({"url": url, **origin}))

    @property
    def calls(self) -> list[str]:
        lines = (self.folder / "pulumi.py.calls").read_text().splitlines()
        return [" ".join(literal_eval(line)) for line in lines]

    @property
    def config(self) -> dict[str, str]:
        return literal_eval((self.project / "config.txt").read_text())

    @property
    def chosen_settings(self) -> dict[str, str]:
        usual = {*first_settings({}), "controlPlanes", "workers", "hcloud:token"}
        return {key: value for key, value in self.config.items() if key not in usual}

    @property
    def uv_calls(self) -> list[str]:
        return (self.project / "uv.calls").read_text().splitlines()

    @property
    def requirements(self) -> list[str]:
        return (self.project / "requirements.txt").read_text().splitlines()


@pytest.fixture(scope="module")
def hetzner() -> Iterator[str]:
    with running(Settings(token=TOKEN)) as url:
        send_request("POST", f"{url}/_lab/faults", UNLISTED)
        yield url


@pytest.fixture
def user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hetzner: str) -> User:
    """Oxide is installed from a local directory, and only `pulumi` and `uv` are on PATH."""
    user = User(tmp_path, monkeypatch)
    tools = (tmp_path / "pulumi", tmp_path / "uv")
    for file, text in {
        **dict.fromkeys(tools, f'#!/bin/sh\nexec "{sys.executable}" -S "$0.py" "$@"\n'),
        tmp_path / "uv.py": UV,
        tmp_path / "pulumi.py": PULUMI,
        tmp_path / "pulumi.py.calls": "",
        user.metadata / "METADATA": "Name: oxide-components\nVersion: 9.0.0+1.gabc\n",
        tmp_path / "site" / "oxide_components" / "__init__.py": "",
        tmp_path / "site" / "oxide_components" / "__pycache__" / "__init__.pyc": "",
    }.items():
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    for tool in tools:
        tool.chmod(0o755)
    user.installed_from("file:///home/me/oxide", dir_info={})
    monkeypatch.setattr(dependency, "SITE", tmp_path / "site")
    monkeypatch.setattr(dependency, "FILES", ROOT)
    monkeypatch.chdir(tmp_path)
    for name in ("PULUMI_SKIP_CONFIRMATIONS", "PULUMI_CONFIG_PASSPHRASE_FILE", "HCLOUD_TOKEN"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("PULUMI_CONFIG_PASSPHRASE", "secret")
    monkeypatch.setenv("HCLOUD_ENDPOINT", f"{hetzner}/v1")
    return user


@pytest.fixture
def existing_project(user: User) -> Path:
    """A project of an earlier release, with a dependency of its own."""
    user.project.mkdir(parents=True)
    (user.project / "Pulumi.yaml").touch()
    (user.project / OLD_WHEEL).touch()
    (user.project / "requirements.txt").write_text(f"./{OLD_WHEEL}\npulumi-random\n")
    return user.project


def test_a_new_project_is_named_after_its_directory_and_locked(user: User) -> None:
    assert user.new("--yes", "--offline") == 0

    (wheel,) = user.project.glob("*.whl")
    assert f"--dir {user.project} --name prod " in user.calls[2]
    assert user.calls[2].endswith(" --offline")
    assert user.calls[3] == "stack init --secrets-provider=default --stack prod"
    assert user.calls[-1] == "install"
    assert "toolchain: uv" in (user.project / "Pulumi.yaml").read_text()
    assert user.uv_calls == [f"add --no-sync --constraints {ROOT}/requirements.txt ./{wheel.name}"]


@pytest.mark.parametrize("options", [["--stack=test"], ["-g", "--stack=acme/test"]])
def test_the_stack_file_refers_to_the_projects_schema(user: User, options: list[str]) -> None:
    assert user.new("--yes", "--name=shop", *options) == 0

    comment = (user.project / "Pulumi.test.yaml").read_text().splitlines()[0]
    assert comment == "# yaml-language-server: $schema=stack.schema.json"
    assert '"shop:workers"' in (user.project / "stack.schema.json").read_text()


def test_force_keeps_the_users_stack_file(user: User) -> None:
    user.project.mkdir(parents=True)
    (user.project / "Pulumi.prod.yaml").write_text("config: {a:b: c}\n")

    assert user.new("-yf") == 0
    assert (user.project / "Pulumi.prod.yaml").read_text().endswith(".json\n\nconfig: {a:b: c}\n")


def test_an_update_refreshes_the_schema_but_adds_none(user: User, existing_project: Path) -> None:
    schema = existing_project / "stack.schema.json"
    (existing_project / "Pulumi.yaml").write_text("name: shop\n")
    assert user.new() == 0
    assert not schema.exists()

    schema.write_text("{}")
    assert user.new() == 0
    assert '"shop:workers"' in schema.read_text()


def test_without_uv_a_new_project_uses_pip(user: User, capsys: pytest.CaptureFixture[str]) -> None:
    (user.folder / "uv").unlink()

    assert user.new("--yes") == 0

    (wheel,) = user.project.glob("*.whl")
    assert "so the project uses pip" in capsys.readouterr().out
    assert "toolchain: pip" in (user.project / "Pulumi.yaml").read_text()
    assert not (user.project / "pyproject.toml").exists()
    assert user.requirements == ["-c oxide-constraints.txt", f"./{wheel.name}"]
    lock = (ROOT / "requirements.txt").read_text()
    assert (user.project / "oxide-constraints.txt").read_text() == lock


def test_the_vendored_wheel_has_a_new_version_and_no_local_path(user: User) -> None:
    user.new()

    (wheel,) = user.project.glob("*.whl")
    version = wheel.name.split("-")[1]
    info = f"oxide_components-{version}.dist-info"
    with ZipFile(wheel) as archive:
        files = {name: archive.read(name) for name in archive.namelist()}
    assert (version[:8], version[-5:]) == ("9.0.0+20", ".gabc")
    assert list(files) == ["oxide_components/__init__.py", f"{info}/METADATA", f"{info}/RECORD"]
    metadata = files[f"{info}/METADATA"]
    assert metadata.decode() == f"Name: oxide-components\nVersion: {version}\n"
    digest = urlsafe_b64encode(sha256(metadata).digest()).rstrip(b"=")
    assert b"METADATA,sha256=%s,%d\n" % (digest, len(metadata)) in files[f"{info}/RECORD"]


@pytest.mark.parametrize(
    ("url", "origin", "source"),
    [
        ("https://example.com/o.git", GIT, f"git+https://example.com/o.git@{COMMIT}"),
        ("https://me:s3cret@example.com/o", GIT, f"git+https://example.com/o@{COMMIT}"),
        ("https://s3cret@example.com:8/o", GIT, f"git+https://example.com:8/o@{COMMIT}"),
        ("ssh://git:s3cret@example.com/o", GIT, f"git+ssh://git@example.com/o@{COMMIT}"),
        (
            "https://example.com/o",
            {**GIT, "subdirectory": "a"},
            f"git+https://example.com/o@{COMMIT}#subdirectory=a",
        ),
        (
            "https://example.com/o.whl",
            {"archive_info": {"hashes": {"sha256": "ab"}}},
            "https://example.com/o.whl#sha256=ab",
        ),
        ("https://example.com/o.whl?signature=s3cret", {"archive_info": {}}, None),
        ("https://me:s3cret@example.com/o.whl", {"archive_info": {}}, None),
        ("https://example.com/main.zip", {"archive_info": {}}, None),
        ("file:///tmp/deleted.whl", {"archive_info": {}}, None),
        ("file:///home/me/oxide", GIT, None),
    ],
)
def test_the_dependency_is_a_pinned_url_without_credentials_or_a_wheel(
    user: User, existing_project: Path, url: str, origin: dict[str, Any], source: str | None
) -> None:
    user.installed_from(url, **origin)

    assert user.new() == 0

    copies = [f"./{wheel.name}" for wheel in existing_project.glob("*.whl")]
    assert len(copies) == (0 if source else 1)
    line = f"oxide-components @ {source}" if source else copies[0]
    assert user.requirements == ["-c oxide-constraints.txt", line, "pulumi-random"]
    assert OLD_WHEEL not in line
    assert user.calls == []


@pytest.mark.parametrize(
    ("host", "version", "line"),
    [
        ("oxide.invalid", "9.0.0", None),
        ("example.com", "9.0.0.dev0", None),
        ("example.com", "9.0.0", "oxide-components==9.0.0"),
    ],
)
def test_the_name_on_pypi_is_used_only_by_a_published_oxide(
    user: User, host: str, version: str, line: str | None
) -> None:
    (user.metadata / "direct_url.json").unlink()
    metadata = f"Version: {version}\nProject-URL: Repository, https://{host}/oxide\n"
    (user.metadata / "METADATA").write_text(metadata)

    assert dependency.requirement(user.metadata) == line


@pytest.fixture
def uv_project(existing_project: Path) -> Path:
    (existing_project / "Pulumi.yaml").write_text(
        "runtime: {name: python, options: {toolchain: uv}}"
    )
    (existing_project / "requirements.txt").unlink()
    (existing_project / "pyproject.toml").write_text('dependencies = ["oxide-components"]\n')
    return existing_project


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
def test_requirements_are_read_as_windows_saves_them(
    user: User, existing_project: Path, encoding: str
) -> None:
    text = f"./{OLD_WHEEL}\npulumi-random\n# f\u00fcr prod\n"
    (existing_project / "requirements.txt").write_text(text, encoding, newline="\r\n")

    assert user.new() == 0

    (wheel,) = existing_project.glob("*.whl")
    assert user.requirements[:3] == ["-c oxide-constraints.txt", f"./{wheel.name}", "pulumi-random"]


@pytest.mark.parametrize(
    ("options", "lock", "uses_uv"),
    [
        ("toolchain: 'uv'", None, True),
        ("# toolchain: pip", "uv.lock", True),
        ("", "../uv.lock", True),
        ("toolchain: pip", "uv.lock", False),
        ("", None, False),
    ],
)
def test_an_existing_project_keeps_its_toolchain(
    user: User, existing_project: Path, options: str, lock: str | None, uses_uv: bool
) -> None:
    project_yaml = f"runtime:\n  name: python\n  options:\n    {options}\n"
    (existing_project / "Pulumi.yaml").write_text(project_yaml)
    (existing_project / "pyproject.toml").write_text('dependencies = ["oxide-components"]\n')
    if lock:
        (existing_project / lock).touch()

    assert user.new() == 0

    assert (existing_project / "uv.calls").exists() == uses_uv
    assert (existing_project / "oxide-constraints.txt").exists() != uses_uv
    assert (existing_project / "Pulumi.yaml").read_text() == project_yaml
    assert not (existing_project / OLD_WHEEL).exists()


def test_a_failed_update_with_uv_keeps_the_old_package(
    user: User, uv_project: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    user.patch.setenv("FAILS", "uv add")
    user.patch.setattr(dependency, "requirement", lambda _: "oxide-components==9.0.0")
    before = (uv_project / "pyproject.toml").read_text()

    assert user.new() == 1

    assert user.uv_calls[0] == "remove --frozen oxide-components"
    assert (uv_project / "pyproject.toml").read_text() == before
    assert (uv_project / OLD_WHEEL).exists()
    stderr = capsys.readouterr().err
    assert "planted" in stderr
    assert "s3cret" not in stderr


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (">=3.11,<3.16", ">=3.15,<3.16"),
        (">= 3.9.2", ">= 3.15"),
        (">=3.15.1", ">=3.15.1"),
        (">=3.100", ">=3.100"),
        ("==3.15.*", "==3.15.*"),
    ],
)
def test_an_update_raises_a_lower_bound_of_python_that_oxide_does_not_support(
    user: User, uv_project: Path, before: str, after: str, capsys: pytest.CaptureFixture[str]
) -> None:
    file = uv_project / "pyproject.toml"
    file.write_text(f'requires-python = "{before}"\n{file.read_text()}')

    assert user.new() == 0

    assert file.read_text().startswith(f'requires-python = "{after}"\n')
    assert ("raising requires-python" in capsys.readouterr().out) == (before != after)


def test_updating_a_uv_project_without_uv_is_an_error(
    user: User, uv_project: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (user.folder / "uv").unlink()

    assert user.new() == 1
    assert "uses uv, which is not on PATH" in capsys.readouterr().err


def test_force_keeps_the_users_pyproject(user: User) -> None:
    user.project.mkdir(parents=True)
    (user.project / "pyproject.toml").write_text("# mine\n")

    assert user.new("-yf") == 0
    assert (user.project / "pyproject.toml").read_text() == "# mine\n# add\n"


def _scripts(project: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in (project / "bin").iterdir()}


@pytest.mark.parametrize("is_edited", [False, True])
def test_an_update_replaces_the_scripts_of_the_last_release_unless_one_is_edited(
    user: User, existing_project: Path, capsys: pytest.CaptureFixture[str], is_edited: bool
) -> None:
    (existing_project / "bin").mkdir()
    with ZipFile(WHEELS[LAST]) as wheel:
        for name in (member for member in wheel.namelist() if "/template/bin/" in member):
            (existing_project / "bin" / Path(name).name).write_bytes(wheel.read(name))
    if is_edited:
        (existing_project / "bin" / "oxide").write_text("mine")
    before = _scripts(existing_project)

    assert user.new() == 0

    assert _scripts(existing_project) == (before if is_edited else _scripts(ROOT / "template"))
    assert ("oxide was edited" in capsys.readouterr().out) == is_edited


def test_a_failed_update_keeps_the_old_package(user: User, existing_project: Path) -> None:
    (existing_project / "requirements.new").mkdir()

    assert user.new() == 1

    assert user.requirements == [f"./{OLD_WHEEL}", "pulumi-random"]
    assert (existing_project / OLD_WHEEL).exists()


def test_a_project_without_oxide_is_left_alone(
    user: User, existing_project: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (existing_project / "requirements.txt").write_text("pulumi\n")

    assert user.new() == 1
    assert "add the line `oxide-components @ new`" in capsys.readouterr().err
    assert [wheel.name for wheel in existing_project.glob("*.whl")] == [OLD_WHEEL]
    for line in ("oxide-components @ new", "oxide-components==8.0.0"):
        (existing_project / "requirements.txt").write_text(f"pulumi\n{line}\n")
        assert user.new() == 0
        assert user.requirements[2].startswith("./oxide_components-9.0.0+20")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "left_out"),
    [
        ([], []),
        (["-ctalosVersion=v1.13.9"], []),
        (["-c=talos.diskEncryption=false"], []),
        (["--config-path", "--config=prod:addons.csi=false"], []),
        (['-ccilium={"hubble": "ui"}'], ["cilium.version"]),
    ],
)
def test_the_users_settings_take_precedence(
    user: User, options: list[str], left_out: list[str]
) -> None:
    user.new("--yes", *options)

    assert [key for key in first_settings({}) if key not in user.config] == left_out
    assert (user.config.get("talos.diskEncryption") == "false") == ("Encryption" in str(options))


@pytest.mark.parametrize("setting", ["serviceCidr=10.0.128.0/21", "network.cidr=10.0.0.0/16"])
def test_an_overlap_with_the_projects_pod_cidr_prints_the_stacks_own(user, setting, capsys):
    options = ["--yes", "-c", setting, "-c", "network.controlPlaneSubnet=10.0.0.0/24"]
    if setting.startswith("network"):
        options += ["-c", "serviceCidr=10.96.0.0/16"]
    assert user.new(*options) == 1
    (flag,) = re.findall(r"`-c (podCidr=\S+/17)`", capsys.readouterr().err)

    assert user.new(*options, "-c", flag) == 0
    assert f"podCidr={user.config['podCidr']}" == flag


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "answers", "chosen"),
    [
        ([], ["", "none"], {}),
        ([], ["", "cx43"], {"fallbackServerTypes[0]": "cx43"}),
        ([], ["", "cpx12", "cax31", " CPX42"], {"fallbackServerTypes[0]": "cpx42"}),
        ([], ["mars", "abc1", "Helsinki", "none"], {"location": "hel1"}),
        (["-clocation=fsn1"], [""], {"location": "fsn1"}),
        (["-cfallbackServerTypes[0]=cpx32"], [""], {"fallbackServerTypes[0]": "cpx32"}),
        (["-cworkerServerType=cax21"], ["ash", "", "none", ""], {"workerServerType": "cax21"}),
        (
            ["-ccontrolPlaneLocations=hil"],
            ["hil", "cx33", "cpx31", ""],
            {"location": "hil", "controlPlaneLocations": "hil"}
            | {"controlPlaneServerType": "cpx31", "workerServerType": "cpx31"},
        ),
    ],
)
def test_the_answers_set_the_location_a_different_type_and_a_fallback(
    user: User, options: list[str], answers: list[str], chosen: dict[str, str]
) -> None:
    assert user.new("-ccontrolPlanes=3", "-cworkers=2", *options, answers=[TOKEN, *answers]) == 0

    assert user.chosen_settings == {"location": "nbg1", **chosen}


@pytest.mark.slow
@pytest.mark.parametrize("location", ["nbg1", "fsn1"])
def test_a_fallback_is_proposed_only_for_a_type_that_is_listed_as_unavailable(
    user, capsys, location
):
    assert user.new(answers=[TOKEN, location, "", "", ""]) == 0

    screen = capsys.readouterr().out.partition("Installing")[0]
    stock = dict(re.findall(r"^  (\w+) .* (\w*available)$", screen, re.MULTILINE))
    fallback = user.chosen_settings.get("fallbackServerTypes[0]")
    assert (stock["cx33"], stock.get(fallback)) == {
        "fsn1": ("available", None),
        "nbg1": ("unavailable", "available"),
    }[location]
    assert re.search(r"cpx32 +4 +8 GB +35.49 +177.45", screen)
    assert "warning" not in screen


def test_new_without_a_terminal_prints_the_cost_and_uses_defaults(
    user: User, capsys: pytest.CaptureFixture[str]
) -> None:
    user.patch.setenv("HCLOUD_TOKEN", TOKEN)

    assert user.new() == 0

    assert capsys.readouterr().out.startswith("The cluster will cost 44.95 EUR a month")
    assert user.chosen_settings == {}
    assert "hcloud:token" not in user.config


def test_the_token_prompt_comes_first_and_invalid_answers_repeat_a_prompt(
    user: User, capsys: pytest.CaptureFixture[str]
) -> None:
    assert user.new(answers=["x" * 64, TOKEN, TOKEN, "", TOKEN, "2", "1", "100", "", ""]) == 0

    subjects = " ".join(question.split()[0].rstrip(":,") for question in user.prompts)
    assert subjects == (
        "Hetzner Hetzner Location Location Control Control Control Workers Workers Fallback"
    )
    assert [user.config[key] for key in ("controlPlanes", "workers")] == ["1", "2"]
    assert user.config["hcloud:token"] == TOKEN
    assert TOKEN not in f"{capsys.readouterr()}{user.calls}"


@pytest.mark.parametrize("variable", ["", "y" * 64, TOKEN], ids=["unset", "wrong", "right"])
def test_a_rejected_token_is_not_stored(
    user: User, capsys: pytest.CaptureFixture[str], variable: str
) -> None:
    user.patch.setenv("HCLOUD_TOKEN", variable)

    assert user.new("-cfallbackServerTypes=[]", answers=["x" * 64, "", "", "", ""]) == 0

    assert "hcloud:token" not in user.config
    assert ("set --secret hcloud:token" in capsys.readouterr().out) == (variable != TOKEN)


def test_a_token_of_the_right_length_is_stored_while_hetzner_is_down(user: User) -> None:
    with running(Settings(token=TOKEN)) as url:
        user.patch.setenv("HCLOUD_ENDPOINT", f"{url}/v1")
    user.patch.setattr("oxide_components.settings.catalogue.TIMEOUT", 0.1)

    assert user.new(answers=[TOKEN[1:], TOKEN, "", "", ""]) == 0
    assert user.config["hcloud:token"] == TOKEN


@pytest.mark.parametrize("mode", [[], ["--yes"], ["--generate-only"]])
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("-cworker=3 -ccontrolPlanes=2", r"worker: 3 .*workers\?\n.*controlPlanes: 2 is even"),
        ("-ccontrol_planes=3", "did you mean controlPlanes"),
        ("-ctalos.diskEncryption=maybe", "talos.diskEncryption: maybe"),
        ("-clocation=mars", "location: mars is not a location"),
        ("-cworkers", "workers is not KEY=VALUE"),
        ("-chcloud:token:s3cret", "is not KEY=VALUE"),
        ("-cworkers=1 hcloud:token=s3cret", "too many arguments"),
        ("-ctoken=s3cret", "token is hcloud:token"),
        ("-chcloud:tokn=s3cret", "did you mean hcloud:token"),
        ("-cbackup.bucket.secretKy=s3cret", "secretKy"),
        ("-coxide:workers=1", "oxide:workers: 1 is ignored"),
        ("-cadminCidrs[1]=current", "use the index 0"),
        ("-cadminCidrs[=current", "not a valid path"),
        ("-caddons.csi=true -caddons.csi.version=2.0.0", "another value of csi"),
        ("-caddons={}", "set each key"),
        ("--name=hcloud", "reserved"),
        (f"--stack={'a' * 60}", "longer than 63"),
        ("--typo", "unknown flag: --typo"),
    ],
)
def test_bad_input_gets_one_message_before_any_question_or_file(
    user: User, capsys: pytest.CaptureFixture[str], mode: list[str], options: str, message: str
) -> None:
    assert user.new(*mode, *options.split(), answers=[]) == 1

    out, error = capsys.readouterr()
    assert re.search(message, error)
    assert not re.search("s3cret|pulumi config", error)
    assert out == ""
    assert user.calls in ([], ["new --help --typo"])
    assert not user.project.parent.exists()


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("hcloud:token=s3cret", "Hetzner rejects the token"),
        ("workerServerType=cx99", "cx99 does not exist at Hetzner"),
        ("location=ash", "is not available in ash; use one that ash has: c"),
    ],
)
def test_a_setting_that_hetzner_rejects_creates_no_project(
    user: User, capsys: pytest.CaptureFixture[str], option: str, message: str
) -> None:
    user.patch.setenv("HCLOUD_TOKEN", TOKEN)

    assert user.new("-c", option) == 1

    assert message in capsys.readouterr().err
    assert user.calls == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "options"),
    [("My_Cluster", []), ("my cluster", []), ("pulumi", []), ("a", ["-ctalosVersion=1.14"])],
)
def test_the_suggested_flags_work(
    user: User, capsys: pytest.CaptureFixture[str], name: str, options: list[str]
) -> None:
    user.project = user.project.with_name(name)
    assert user.new(*options) == 1

    flags = shlex.split(" ".join(re.findall("`(-.*?)`", capsys.readouterr().err)))

    assert user.new(*options, *flags) == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    "options",
    [
        "--stack=My_Cluster -cclusterName=mine",
        "--name=My_Shop.v2 --stack=acme/My_Shop.v2/Prod -cMy_Shop.v2:workers=1",
        "-cprod:config:workers=1 -caws:region=eu-west-1 -chcloud:pollInterval=1s",
        "-clocation=Helsinki -cdeletionProtection=no -cadminCidrs=10.1.1.1,current",
        '-cworkerPools[0].name=a -cworkerPools[0].autoscale.max=2 -chetznerLabels["a.io/b"]=1',
        "-cbackup.secretsFile=secrets.yaml -cbackup.directory=pulumi",
        "-cbackup.bucket.endpoint=https://s3.test -cbackup.bucket.bucket=abc -cbackup.bucket.accessKey=a",
    ],
)
def test_unusual_but_valid_options_are_accepted(user: User, options: str) -> None:
    assert user.new(*options.split()) == 0


def test_force_accepts_existing_settings_without_prompting_for_them(user: User) -> None:
    user.project.mkdir(parents=True)
    text = "config:\n  prod:location: hel1\n  prod:backup: {secure: abc}\n"
    (user.project / "Pulumi.prod.yaml").write_text(text)

    assert user.new("-f", answers=[TOKEN, "", "", "none"]) == 0
    assert user.chosen_settings == {}


@pytest.mark.parametrize("mode", ["--yes", "--generate-only"])
@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("backup.bucket.secretKey", "s3cret"),
        ("cloudflare:apiToken", "s3cret"),
        ("cilium.repository", "https://me:s3cret@charts.test"),
        ("talos.patches.all[0]", "machine: {env: {PASSWORD: s3cret}}"),
    ],
)
def test_secrets_are_encrypted_and_never_shown(
    user: User, capsys: pytest.CaptureFixture[str], mode: str, path: str, value: str
) -> None:
    keys = ("endpoint=https://s3.test", "bucket=abc", "accessKey=a")

    assert user.new(mode, f"-c{path}={value}", *(f"-cbackup.bucket.{key}" for key in keys)) == 0

    visible = "\n".join([*capsys.readouterr(), *user.calls])
    assert "s3cret" not in visible
    assert re.search(f"config set --secret (--path )?'?{re.escape(path)}", visible)


def test_a_boolean_that_is_named_like_a_secret_is_not_encrypted(user: User) -> None:
    assert user.new("-caddons.csi.values.automountServiceAccountToken=false") == 0

    assert "--secret " not in str(user.calls)


def test_the_stack_file_explains_the_settings_to_review(user: User) -> None:
    assert user.new() == 0

    text = (user.project / "Pulumi.prod.yaml").read_text()
    explained = dict(re.findall(r"  # .+\n  prod:(\w+): (.*)", text))
    assert explained.items() >= {("location", "nbg1"), ("controlPlanes", "3"), ("workers", "2")}
    assert explained.keys() >= {"controlPlaneServerType", "workerServerType", "adminCidrs"}
    assert explained["talosVersion"] == user.config["talosVersion"]


@pytest.mark.parametrize(
    "flag", [["-c", "hcloud:token="], ["--config=hcloud:token="], ["-chcloud:config:token="]]
)
def test_a_token_on_the_command_line_is_passed_on_as_a_secret(user: User, flag: list[str]) -> None:
    assert user.new("--yes", *flag[:-1], flag[-1] + TOKEN) == 0

    assert "config set --secret --path hcloud:token --stack prod" in user.calls
    assert user.config["hcloud:token"] == TOKEN
    assert TOKEN not in str(user.calls)


@pytest.mark.parametrize(
    ("backend", "answers"), [("s3://b", ["", "a", "b", "c", "c"]), ("https://b", [])]
)
def test_new_prompts_for_a_passphrase_if_the_backend_needs_one(
    user: User, capsys: pytest.CaptureFixture[str], backend: str, answers: list[str]
) -> None:
    user.patch.delenv("PULUMI_CONFIG_PASSPHRASE")
    user.patch.setenv("BACKEND", backend)

    assert user.new(answers=[*answers, "", "", "", ""]) == 0

    stdout = capsys.readouterr().out
    assert os.getenv("PULUMI_CONFIG_PASSPHRASE") == ("c" if answers else None)
    assert ("export PULUMI_CONFIG_PASSPHRASE" in stdout) == bool(answers)
    assert "\n    pulumi config set --secret hcloud:token\n" in stdout


@pytest.mark.parametrize(
    "failing", ["whoami", "new", "uv add", "stack init", "config set-all", "config set "]
)
def test_a_failure_removes_the_new_project_but_no_existing_stack(
    user: User, capsys: pytest.CaptureFixture[str], failing: str
) -> None:
    user.patch.setenv("FAILS", failing)

    assert user.new(f"--config=hcloud:token={TOKEN}") == 1

    stderr = capsys.readouterr().err
    assert "planted" in stderr
    assert TOKEN not in stderr
    assert not user.project.parent.exists()
    assert ("stack rm --yes --stack prod" in user.calls) == failing.startswith("config")


@pytest.mark.parametrize("interrupt", [KeyboardInterrupt(), EOFError()])
@pytest.mark.parametrize("answered", range(5))
def test_ctrl_c_at_a_question_leaves_only_the_users_files(
    user: User, interrupt: BaseException, answered: int
) -> None:
    (user.project / ".git").mkdir(parents=True)

    assert user.new(answers=[*[TOKEN, "", "", ""][:answered], interrupt]) == 130

    assert [path.name for path in user.project.iterdir()] == [".git"]
    assert user.calls == ["whoami --json"]


def test_a_directory_with_files_needs_force(user: User) -> None:
    user.project.mkdir(parents=True)
    (user.project / "notes").touch()

    assert user.new(answers=[]) == 1
    assert user.new("-yf") == 0
    assert " --force " in user.calls[1]


def test_a_failed_installation_keeps_the_project(
    user: User, capsys: pytest.CaptureFixture[str]
) -> None:
    user.patch.setenv("FAILS", "install")

    assert user.new(f"-chcloud:token={TOKEN}") == 1

    stdout = capsys.readouterr().out
    assert "error: planted" in stdout
    assert "\n    pulumi install\n    pulumi up" in stdout
    assert user.config["hcloud:token"] == TOKEN


def test_the_error_points_to_bin_new_if_oxide_is_not_installed(
    user: User, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.rmtree(user.metadata)

    assert user.new() == 1
    assert "bin/new" in capsys.readouterr().err


@pytest.mark.parametrize("arguments", [["--help"], ["prod", "-h"]])
def test_the_help_of_bin_new_creates_nothing(tmp_path: Path, arguments: list[str]) -> None:
    command = [sys.executable, ROOT / "bin" / "new", *arguments]

    assert subprocess.check_output(command, cwd=tmp_path, text=True).startswith("usage: bin/new")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("flag", ["--version", "--help"])
def test_version_and_help_import_no_slow_library(flag: str) -> None:
    command = [sys.executable, "-X", "importtime", "-m", "oxide_components.commands", flag]
    process = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True)

    imported = {line.rpartition("|")[2].strip() for line in process.stderr.splitlines()}
    assert "argparse" in imported
    clients = {"pulumi", "grpc", "hcloud", "requests", "urllib3", "cryptography", "boto3"}
    assert imported & {*clients, "yaml", "rich", "shtab"} == set()


def test_new_inside_a_project_of_the_same_name_suggests_an_update(
    user: User, capsys: pytest.CaptureFixture[str]
) -> None:
    assert user.new() == 0
    user.patch.chdir(user.project)

    assert main(["new", "prod"]) == 1
    assert not (user.project / "prod").exists()
    directory = re.findall("with `(.*)` as the directory", capsys.readouterr().err)
    assert main(["new", *directory]) == 0
    assert "Updated Oxide" in capsys.readouterr().out
    assert main(["new", "staging"]) == 0
    assert main(["new", "prod", "--name", "second", "--stack", "second"]) == 0


@pytest.mark.parametrize("entries", [[], [".git"]])
def test_a_failure_keeps_an_existing_directory_and_its_content(
    user: User, entries: list[str]
) -> None:
    user.project.mkdir(parents=True)
    for name in entries:
        (user.project / name).mkdir()
    user.patch.setenv("FAILS", "stack init")

    assert user.new() == 1

    assert user.calls[-1].startswith("stack init")
    assert os.listdir(user.project) == entries


def test_an_upgrade_keeps_the_wheels_of_other_packages(user: User, existing_project: Path) -> None:
    wheel = existing_project / "shop-1.0-py3-none-any.whl"
    wheel.touch()

    assert user.new() == 0

    assert wheel.exists()
    assert not (existing_project / OLD_WHEEL).exists()


def test_a_further_stack_changes_nothing_and_gets_its_command(
    user: User, existing_project: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("dev", "prod"):
        (existing_project / f"Pulumi.{name}.yaml").touch()

    assert user.new("--stack", "qa") == 1
    command = f"cd '{existing_project}' && pulumi stack init qa --copy-config-from prod"
    assert f"`{command}`" in capsys.readouterr().err
    assert (existing_project / OLD_WHEEL).exists()

    assert user.new("--stack", "dev") == 0
    assert not (existing_project / OLD_WHEEL).exists()


def test_no_flag_is_suggested_for_a_version_that_would_be_rejected_next(
    user: User, capsys: pytest.CaptureFixture[str]
) -> None:
    assert user.new("--yes", "-c", "kubernetesVersion=1.37") == 1

    error = capsys.readouterr().err
    assert "`-c kubernetesVersion" not in error
    assert "rollout.untestedVersions" in error
