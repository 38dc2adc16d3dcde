"""What commands print after a failure. tests/lab/test_secret_patches.py has a real API server."""

import json
import re
import subprocess
import sys

import pytest

from oxide_components.commands import dispatch
from oxide_components.commands.__main__ import main
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.common.process.progress import comes_true
from oxide_components.engine.compression import pack
from oxide_components.errors import OxideError
from tests.support import ROOT
from tests.support.previews import FOLDER
from tests.support.surveyed_cluster import NOT_READY, SECRETS

REPORTS = ["diagnose", "diagnose --json", "status --timeout=20", "status --timeout=20 --json"]
PLANS = ["plan", "plan --json", "plan --markdown"]
PATCH = "machine: {nodeLabels: {zqkey: zqvalue}, env: {A: 'B=zqenv', C: 'https://me:zqurl@host'}}"


def _recorded(value):
    return {**SECRET_SIGNATURE, "plaintext": json.dumps(value)}


def _configure(demo, *secrets):
    for index, secret in enumerate(secrets):
        demo.config[f"demo:key{index}"] = {"secret": True, "value": secret}


def _fail(demo, error, severity="warning"):
    demo.resource("Release", "cilium")["initErrors"] = [error]
    demo.preview = {"diagnostics": [{"severity": severity, "message": error}]}


@pytest.mark.parametrize(
    ("command", "in_color", "severity"),
    [
        *((command, False, "warning") for command in REPORTS + PLANS),
        *((command, False, "error") for command in PLANS),
        *((command, True, "warning") for command in ("diagnose", "status --timeout=20", "plan")),
    ],
)
def test_no_format_has_a_secret_an_object_or_a_control_character(
    demo, monkeypatch, command, in_color, severity
):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: in_color)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    _configure(demo, 'zq<"a&*', "zqfirst\nzqsecond")
    quoted = json.dumps(json.dumps({"env": [{"value": "zqforeign"}]}))
    error = f'Invalid value: {quoted}: unmarshal zq<"a&* "zqfirst\\nzqsecond" \x1b[2J\x9b\u202e'
    _fail(demo, error, severity)

    _, text = demo.run(*command.split())

    assert "zq" not in text
    assert "unmarshal" in text
    assert ("\x1b[0m" in text) == in_color
    assert re.sub(r"\x1b\[[0-9;]*m|\n", "", text).isprintable()
    if "--json" in command:
        assert "[object omitted]: unmarshal [secret] " in str(json.loads(text))


def test_secrets_that_only_the_state_or_the_environment_has_are_masked(demo, monkeypatch):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "zqvariable")
    partly_secret = {"text": "a: zqpart", "is_secret": False, "has_secret_values": True}
    profiles = [{"patches": [{"text": PATCH, "is_secret": True}, partly_secret]}]
    demo.identity["node_profiles"] = _recorded(pack(json.dumps(profiles)))
    demo.resource("Release", "cilium")["inputs"]["values"] = _recorded({"a": ["my-secret-value"]})
    demo.record("kubernetes:core/v1:Secret", "own", data=_recorded({"a": "enFkYXRh"}))
    demo.record("NodeConfig", "old", machine_configuration=_recorded(pack("a:\n password: zqold")))
    demo.pending = [{"resource": {"urn": "new", "inputs": {"pin": _recorded(73915528)}}}]
    secrets = ["zqvariable", "zqkey", "zqvalue", "zqenv", "zqurl", "my-secret-value", "zqdata"]
    secrets += ["zqold", "zqpart", "73915528", SECRETS["trustdinfo"]["token"]]
    _fail(demo, " + ".join(secrets))

    assert " + ".join(["[secret]"] * len(secrets)) in demo.findings()["last update"]


def test_a_plan_does_not_name_the_keys_of_a_secret_patch(demo):
    _configure(demo, PATCH)
    _fail(demo, "changes machine.nodeLabels.zqkey")

    assert "changes machine.nodeLabels.[secret]" in demo.run("plan", "--markdown")[1]


@pytest.mark.slow
@pytest.mark.parametrize("command", REPORTS + PLANS)
def test_ordinary_values_in_a_secret_change_nothing(demo, command):
    demo.node("demo-worker-1")["status"]["conditions"] = NOT_READY
    _fail(demo, f"run `kubectl -n kube-system get pods -s https://{demo.hosts[0]}:6443` for acme")
    demo.preview["steps"] = json.loads((FOLDER / "generation.json").read_text())["steps"]
    demo.config["demo:team"] = {"value": "acme"}
    before = demo.run(*command.split())
    words = ["true", "null", "1", "6443", "kube-system", "demo-worker-1", "mo-worker-1", "cx33"]
    words += ["acme", "pulumi", "problem", "Ready", "v1.14.8", demo.hosts[0], "", " ", '"']
    words += re.findall(r"lab-worker-g2-\d", before[1])
    _configure(demo, *words, json.dumps({"machine": words}))

    assert demo.run(*command.split()) == before


def test_text_from_the_cluster_cannot_begin_a_line(demo):
    condition = {**NOT_READY[0], "message": "down\n::error::forged"}
    demo.node("demo-worker-1")["status"]["conditions"] = [condition]

    assert "down ::error::forged" in demo.run("diagnose")[1]


@pytest.fixture
def pulumi(tmp_path, monkeypatch):
    """A stack with one secret, whose update prints it in two pieces."""
    script = r"""#!/bin/sh
case "$*" in
    *config*) echo '{"demo:key": {"secret": true, "value": "zqsecret"}}' ;;
    up*) printf 'a zqse'; sleep 0.3; printf 'cret\033[2J\377\n'; printf 'b zqsecret' >&2; exit 7 ;;
    refresh*) kill -KILL $PPID; sleep 0.3; echo more; touch "$0.finished" ;;
    *) echo '{}' ;;
esac
"""
    file = tmp_path / "pulumi"
    file.write_text(script)
    file.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    return file


def test_a_command_only_has_to_print(pulumi, monkeypatch, capsys):
    def command(*_):
        print("zqse", "cret", sep="")
        print(json.dumps({"a": ["zqsecret", 1]}))
        print("zqsecret", end="")
        raise OxideError("zqsecret\a")

    monkeypatch.setattr(dispatch, "_check", command)

    assert main(["status"]) == 1
    output = capsys.readouterr()
    assert output.out == '[secret]\n{"a": ["[secret]", 1]}\n[secret]'
    assert output.err == "oxide: [secret]\\x07\n"


def test_nothing_is_reported_if_the_secrets_cannot_be_read(pulumi, monkeypatch, capsys):
    pulumi.write_text(pulumi.read_text().replace("*config*)", "*config*) exit 1;"))
    monkeypatch.setattr(dispatch, "_check", lambda *_: print("zqsecret"))

    assert main(["status"]) == 1
    assert capsys.readouterr() == ("", "oxide: Pulumi: no reason given\n")


def test_the_output_of_pulumi_is_filtered(pulumi, monkeypatch, capfd):
    monkeypatch.setattr(dispatch, "_recover", lambda cli, _: cli.show("up", "--yes"))

    assert main(["recover"]) == 7
    assert capfd.readouterr() == ("a [secret]\\x1b[2J\ufffd\n", "b [secret]")


def _in_own_process(expression):
    program = f"""
from oxide_components.commands import __main__, dispatch
dispatch._check = lambda cli, _: {expression}
__main__.main(["status"])
"""
    return subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True)


def test_a_traceback_is_filtered(pulumi):
    assert _in_own_process("{}['zqsecret']").stderr.endswith("KeyError: '[secret]'\n")


def test_pulumi_finishes_if_only_the_command_is_killed(pulumi):
    assert _in_own_process("cli.show('refresh', '--yes')").returncode == -9
    assert comes_true(pulumi.with_suffix(".finished").exists, 20, interval=0.1)
