"""What commands print after a failure. validation/test_secret_patches.py has a real API server."""

import io
import json
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest
import yaml

from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.cluster.nodes.replacement import Loss
from oxide_components.cluster.scheduling.advice import erasure_reason
from oxide_components.cluster.scheduling.forecast import Removal
from oxide_components.cluster.storage.local_data import LocalData
from oxide_components.commands import dispatch
from oxide_components.commands.__main__ import main
from oxide_components.commands.replace import command as replace_command
from oxide_components.commands.survey import cluster
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.common.process.progress import comes_true
from oxide_components.engine.compression import pack
from oxide_components.errors import OxideError
from tests.support import ROOT
from tests.support.fakes.commands.surveyed_cluster import NOT_READY, SECRETS
from tests.support.previews import FOLDER

REPORTS = ["diagnose", "diagnose --json", "status --timeout=20", "status --timeout=20 --json"]
PLANS = ["plan", "plan --json", "plan --markdown"]
PATCH = "machine: {nodeLabels: {zqkey: zqvalue}, env: {A: 'B=zqenv', C: 'https://me:zqurl@host'}}"


def _state_secret(value):
    return {**SECRET_SIGNATURE, "plaintext": json.dumps(value)}


def _set_secrets(demo, *secrets):
    for index, secret in enumerate(secrets):
        demo.config[f"demo:key{index}"] = {"secret": True, "value": secret}


def _record_error(demo, error, severity="warning"):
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
    _set_secrets(demo, 'zq<"a&*', "zqfirst\nzqsecond")
    quoted = json.dumps(json.dumps({"env": [{"value": "zqforeign"}]}))
    error = f'Invalid value: {quoted}: unmarshal zq<"a&* "zqfirst\\nzqsecond" \x1b[2J\x9b\u202e'
    _record_error(demo, error, severity)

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
    demo.identity["node_profiles"] = _state_secret(pack(json.dumps(profiles)))
    demo.resource("Release", "cilium")["inputs"]["values"] = _state_secret(
        {"a": ["my-secret-value"]}
    )
    demo.record("kubernetes:core/v1:Secret", "own", data=_state_secret({"a": "enFkYXRh"}))
    demo.record(
        "NodeConfig", "old", machine_configuration=_state_secret(pack("a:\n password: zqold"))
    )
    demo.pending = [{"resource": {"urn": "new", "inputs": {"pin": _state_secret(73915528)}}}]
    secrets = ["zqvariable", "zqkey", "zqvalue", "zqenv", "zqurl", "my-secret-value", "zqdata"]
    secrets += ["zqold", "zqpart", "73915528", SECRETS["trustdinfo"]["token"]]
    _record_error(demo, " + ".join(secrets))

    assert " + ".join(["[secret]"] * len(secrets)) in demo.findings()["last update"]


def test_a_hetzner_token_that_was_set_without_secret_is_masked(demo):
    demo.config["hcloud:token"] = {"value": "zqtoken"}
    _record_error(demo, "got zqtoken")

    assert "got [secret]" in demo.findings()["last update"]


def test_a_generated_key_of_the_state_is_masked_even_if_a_plain_setting_has_it(demo):
    key = "Zq81hTr0pLw5Xc7Vb2Nm4Kd9Gs3Fj6Ya"
    demo.config["demo:copy"] = {"value": key}
    demo.resource("Release", "cilium")["inputs"]["values"] = _state_secret({"a": key})
    _record_error(demo, f"got {key}")

    assert "got [secret]" in demo.findings()["last update"]


def test_a_plan_does_not_name_the_keys_of_a_secret_patch(demo):
    _set_secrets(demo, PATCH)
    _record_error(demo, "changes machine.nodeLabels.zqkey")

    assert "changes machine.nodeLabels.[secret]" in demo.run("plan", "--markdown")[1]


@pytest.mark.parametrize("command", REPORTS)
def test_drift_does_not_name_the_keys_of_a_secret_patch(demo, command):
    _set_secrets(demo, PATCH)
    machine = demo.machine("demo-worker-1")
    config = yaml.safe_load(machine["config"])
    config["machine"]["nodeLabels"] = {"zqkey": "zqvalue"}
    machine["config"] = yaml.safe_dump(config)

    _, text = demo.run(*command.split())

    assert "machine.nodeLabels.[secret]" in text
    assert "zq" not in text


@pytest.mark.slow
@pytest.mark.parametrize("command", REPORTS + PLANS)
def test_ordinary_values_in_a_secret_are_not_masked(demo, command):
    demo.node("demo-worker-1")["status"]["conditions"] = NOT_READY
    _record_error(demo, f"run `kubectl -n kube-system get pods -s https://{demo.hosts[0]}:6443`")
    demo.preview["steps"] = json.loads((FOLDER / "generation.json").read_text())["steps"]
    before = demo.run(*command.split())
    words = ["true", "null", "1", "6443", "kube-system", "demo-worker-1", "mo-worker-1"]
    words += ["production", "pulumi", "problem", "demo", "v1.14.8", demo.hosts[0], "", " ", '"']
    words += re.findall(r"lab-worker-g2-\d", before[1])
    words += ["worker", "name", "subject", "unhealthy", "created", "pods"]
    _set_secrets(demo, *words, json.dumps({"machine": words}))

    assert demo.run(*command.split()) == before


SECRET_FORMS = {
    "a setting": "{}",
    "a patch": "kind: RegistryAuthConfig\nname: registry.example.com\npassword: {}",
    "Helm values": '{{"auth": {{"password": "{}"}}}}',
    "a URL": "postgres://app:{}@orders-postgresql:5432/orders",
}


@pytest.mark.parametrize("form", SECRET_FORMS)
def test_a_word_is_masked_even_if_the_stack_also_has_it_in_plain_text(demo, form):
    words = ["admin", "production", "demo", "kubernetes"]
    demo.config["demo:stage"] = {"value": "production"}
    _set_secrets(demo, *map(SECRET_FORMS[form].format, words))
    _record_error(demo, f"wrong password or name: {' '.join(words)}")

    assert f"wrong password or name:{' [secret]' * 4}" in demo.run("plan")[1]


@pytest.mark.parametrize("command", REPORTS + PLANS)
def test_the_same_word_is_readable_as_a_name_and_masked_as_a_value(demo, monkeypatch, command):
    monkeypatch.setenv("COLUMNS", "500")
    _set_secrets(demo, "bookshop", "demo", SECRET_FORMS["a URL"].format("admin"))
    budget = {"metadata": {"name": "admin", "namespace": "bookshop"}, "status": {"expectedPods": 1}}
    demo.kubernetes.add("/apis/policy/v1/poddisruptionbudgets", budget)
    claims = dict.fromkeys(["bookshop/data-orders-postgresql-0", "bookshop/admin"], "demo-worker-1")
    nodes = {"demo-worker-1": KubeNode(demo.kubernetes.named("/api/v1/nodes")["demo-worker-1"])}
    refusal = erasure_reason(Removal(nodes=nodes, local_data=LocalData(claims=claims)))
    _record_error(demo, f"{refusal}. Rejected bookshop, admin, demo")

    _, text = demo.run(*command.split(), "--stack=bookshop")

    assert f"{refusal}. Rejected [secret], [secret], [secret]" in text
    assert text.count("[secret]") == 3
    assert ("PDB bookshop/admin" in text) == (command in REPORTS)


@pytest.mark.parametrize("options", [[], ["--yes"]])
def test_replace_does_not_mask_the_pvcs_that_it_would_erase(demo, monkeypatch, capsys, options):
    _set_secrets(
        demo, "bookshop", "demo", "erase", "replace", SECRET_FORMS["a URL"].format("admin")
    )
    demo.run("--help")
    target = SimpleNamespace(wanted=SimpleNamespace(name="demo-worker-1", talos_version="v1"))
    loss = Loss(volumes={"PVC bookshop/admin", "PVC bookshop/data-orders-postgresql-0"})
    monkeypatch.setattr(replace_command, "targets_of", lambda *_: [target])
    monkeypatch.setattr(replace_command, "_checked", lambda *_: ({"demo-worker-1": loss}, []))
    monkeypatch.setattr(sys, "stdin", io.StringIO("no"))

    assert main(["replace", "demo-worker-1", "--stack=bookshop", *options]) == 1

    text = "".join(capsys.readouterr())
    claims = "PVC bookshop/admin, PVC bookshop/data-orders-postgresql-0"
    assert f"{claims} is on the local disk of demo-worker-1" in text
    advice = "oxide replace --stack bookshop demo-worker-1 --yes --erase-local-volumes`"
    assert (advice in text) == bool(options)


@pytest.mark.parametrize("command", [*REPORTS, "plan --refresh", "plan --refresh --json"])
def test_the_reason_for_a_missing_check_is_masked(demo, monkeypatch, command):
    def reject(*_):
        raise OxideError("rejected:zqsecret")

    _set_secrets(demo, "zqsecret")
    monkeypatch.setattr(cluster, "components_of", reject)

    _, text = demo.run(*command.split())

    assert "rejected:[secret]" in text
    assert "zq" not in text


def test_plain_arguments_and_defaults_in_encrypted_helm_values_stay_readable(demo):
    reference = {"secretKeyRef": {"name": "hcloud", "key": "token"}}
    values = {"a": ["demo", "kubernetes", "wireguard", reference], "password": "admin"}
    values["storageClasses"] = [{"name": "hcloud-volumes", "reclaimPolicy": "Delete"}]
    values["additionalTolerations"] = [{"key": "node.kubernetes.io/not-ready"}]
    release = demo.resource("Release", "cilium")
    release["inputs"]["values"] = _state_secret(values)
    release["outputs"] = {"__inputs": _state_secret({"description": "bookshop"})}
    plain = "demo kubernetes.io/hostname wireguard hcloud:token bookshop Delete hcloud-volumes"
    _record_error(demo, f"{plain} admin")

    assert f"{plain} [secret]" in demo.run("plan")[1]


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


def test_secrets_are_masked_in_everything_that_a_command_prints(pulumi, monkeypatch, capsys):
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


@pytest.mark.parametrize(
    "variable",
    [
        "HCLOUD_TOKEN",
        "AWS_SECRET_ACCESS_KEY",
        "AWS_SESSION_TOKEN",
        "PULUMI_ACCESS_TOKEN",
        "PULUMI_CONFIG_PASSPHRASE",
    ],
)
def test_a_variable_is_masked_before_the_state_is_read(pulumi, monkeypatch, capsys, variable):
    monkeypatch.setenv(variable, "zqvariable")
    pulumi.write_text("#!/bin/sh\necho 'error: the backend rejects zqvariable' >&2; exit 1")

    assert main(["status"]) == 1
    assert "the backend rejects [secret]" in capsys.readouterr().err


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
