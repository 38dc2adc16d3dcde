"""Repairs while a program's charts cannot reach the cluster."""

import json
import shlex
from pathlib import Path

import pytest

from oxide_components.cluster.state.clusters import preview_needs_api
from oxide_components.commands.recovery import applications, recover
from oxide_components.commands.recovery.applications import update_during_outage
from oxide_components.commands.replace import command
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.common.facts.firewall_rules import OPEN_FIREWALL_WITH_CHARTS
from oxide_components.engine.command_line import matches_urn, parse_command
from oxide_components.errors import OxideError
from tests.support.states import state_of

SCRIPT = """#!/bin/sh
echo "pulumi $*" >> calls
if [ "$1" = "$INTERRUPTED" ]; then kill -INT $PPID; fi
case "$*" in
  *"stack export"*) cat state.json ;;
  *"preview --json"*) cat preview.json; exit 1 ;;
  preview*) exit 1 ;;
esac
"""

UNREACHABLE = "error: configured Kubernetes cluster is unreachable"
STACK = "urn:pulumi:prod::shop::"
POOL = f"{STACK}oxide:index:Cluster$oxide:index:WorkerPool::worker"
NODE = f"{STACK}oxide:index:Cluster$oxide:index:WorkerPool$oxide:index:Node::worker-"
CILIUM = f"{STACK}oxide:index:Cluster$kubernetes:helm.sh/v3:Release::cilium"
VOLUME = f"{STACK}hcloud:index/volume:Volume::"
GATEWAY = f"{STACK}hcloud:index/server:Server::gateway"
NAMESPACE = f"{STACK}kubernetes:core/v1:Namespace::shop"
RELEASE = f"{STACK}kubernetes:helm.sh/v3:Release::database"
CHART = f"{STACK}kubernetes:helm.sh/v4:Chart"

REPAIRED = [GATEWAY, POOL, f"{NODE}1", CILIUM]
UNREACHED = [f"{NODE}10", f"{VOLUME}precious", f"{CHART}::shop", f"{GATEWAY}-2", RELEASE]


def _resource(urn):
    type_token = urn.split("::")[2].split("$")[-1]
    dependencies = [GATEWAY] if urn.startswith(NODE) else []
    return {"urn": urn, "type": type_token, "custom": urn != POOL, "dependencies": dependencies}


def _write_state(*more):
    resources = [*map(_resource, REPAIRED + UNREACHED), *more]
    Path("state.json").write_text(json.dumps({"deployment": {"resources": resources}}))


def _write_preview(*errors, reached=(*REPAIRED, NAMESPACE), operation="update"):
    steps = [{"op": operation, "urn": urn, "newState": _resource(urn)} for urn in reached]
    diagnostics = [{"severity": "error", "message": error} for error in errors]
    diagnostics.append({"severity": "info", "urn": f"{NODE}1", "message": "drained, rebooted"})
    Path("preview.json").write_text(json.dumps({"steps": steps, "diagnostics": diagnostics}))


def _updates():
    calls = map(str.split, Path("calls").read_text().splitlines())
    return [words for words in calls if words[1] == "up"]


@pytest.fixture
def pulumi(tmp_path, monkeypatch):
    """A CLI whose preview fails at a chart."""
    executable = tmp_path / "pulumi"
    executable.write_text(SCRIPT)
    executable.chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    _write_state()
    _write_preview(UNREACHABLE, "error: resource monitor shut down")
    return PulumiCli(None)


def test_the_first_update_changes_only_what_was_listed(pulumi, capsys):
    assert update_during_outage(pulumi, confirmed=True) == 0

    first, second = _updates()
    excludes = parse_command(first).excludes
    moved = [urn.replace(STACK, f"{STACK}shop:index:App$") for urn in UNREACHED]
    urns = [*REPAIRED, *UNREACHED, *moved, NAMESPACE, f"{VOLUME}renamed", f"{RELEASE}-renamed"]
    assert [urn for urn in urns if not matches_urn(excludes, urn)] == REPAIRED
    assert "--skip-preview" not in second
    assert not parse_command(second).excludes
    plan = capsys.readouterr().out
    assert "update oxide:index:Node worker-1\n" in plan
    assert "worker-1: drained, rebooted" in plan
    assert "Namespace" not in plan


def test_the_first_update_keeps_the_old_object_of_a_replacement(pulumi):
    _write_state({**_resource(GATEWAY), "delete": True})

    update_during_outage(pulumi, confirmed=True)

    assert matches_urn(parse_command(_updates()[0]).excludes, GATEWAY)


def test_the_first_update_creates_no_object_of_a_new_type(pulumi):
    _write_preview(UNREACHABLE, reached=[f"{NODE}1"])

    update_during_outage(pulumi, confirmed=True)

    patch = f"{STACK}kubernetes:core/v1:ConfigMapPatch::new"
    assert matches_urn(parse_command(_updates()[0]).excludes, patch)


def test_the_first_update_still_checks_unchanged_nodes(pulumi):
    _write_preview(UNREACHABLE, operation="same")

    update_during_outage(pulumi, confirmed=True)

    assert not matches_urn(parse_command(_updates()[0]).excludes, f"{NODE}1")


def test_thousands_of_objects_need_one_pattern(pulumi):
    secrets = [f"{CHART}$kubernetes:core/v1:Secret::shop:{number}" for number in range(5000)]
    _write_state(*map(_resource, secrets))

    update_during_outage(pulumi, confirmed=True)

    (pattern,) = (urn for urn in parse_command(_updates()[0]).excludes if "Secret" in urn)
    assert all(matches_urn([pattern], secret) for secret in secrets)


def test_a_refusal_beside_the_charts_error_is_not_skipped(pulumi):
    _write_preview(UNREACHABLE, "error: etcd would lose its quorum")

    update_during_outage(pulumi, confirmed=True)

    (update,) = _updates()
    assert "--skip-preview" not in update
    with pytest.raises(OxideError, match="no server was deleted"):
        command._require_preview(pulumi)


def test_a_preview_that_fails_without_a_charts_error_is_not_skipped(pulumi):
    _write_preview("error: resource monitor shut down")

    update_during_outage(pulumi, confirmed=True)

    (update,) = _updates()
    assert "--skip-preview" not in update


def test_a_repair_gets_past_a_chart_that_is_not_in_the_state_yet(pulumi, monkeypatch):
    monkeypatch.setattr(recover, "wait_for_api", lambda _: False)

    assert recover.refresh_and_update(pulumi, state_of(), confirmed=True) == 0

    assert ["--skip-preview" in update for update in _updates()] == [True, False]


def test_no_second_update_starts_while_the_api_is_down(pulumi, monkeypatch):
    monkeypatch.setattr(applications, "provider_errors", lambda _: ["connection refused"])
    monkeypatch.setattr(applications, "_HEALTH_CHECK_TIMEOUT", 0)

    with pytest.raises(OxideError, match="has not restored the Kubernetes API"):
        update_during_outage(pulumi, confirmed=True)
    assert len(_updates()) == 1


def test_the_advice_without_a_preview_targets_only_oxides_firewalls():
    firewall = "hcloud:index/firewall:Firewall::worker"
    own = f"{STACK}oxide:index:Cluster$oxide:index:Firewall${firewall}"

    targets = parse_command(shlex.split(OPEN_FIREWALL_WITH_CHARTS)).targets

    assert matches_urn(targets, own)
    assert not matches_urn(targets, f"{STACK}{firewall}")


def test_no_update_starts_without_consent(pulumi, monkeypatch):
    monkeypatch.setattr("builtins.input", lambda _: "no")

    assert update_during_outage(pulumi, confirmed=False) == 1
    assert _updates() == []


@pytest.mark.parametrize("is_reachable", [True, False])
@pytest.mark.parametrize("confirmed", [True, False])
def test_recover_and_replace_pass_yes_only_if_the_user_did(
    pulumi, monkeypatch, is_reachable, confirmed
):
    _write_preview("error: resource monitor shut down")
    shown = []
    monkeypatch.setattr(PulumiCli, "show", lambda _cli, *words: shown.append(words) or 0)
    monkeypatch.setattr(recover, "wait_for_api", lambda _: is_reachable)
    monkeypatch.setattr(command, "provider_errors", lambda _: [] if is_reachable else ["refused"])

    recover.refresh_and_update(pulumi, state_of(), confirmed=confirmed)
    command._create_servers(pulumi, command.Request(nodes=[], confirmed=confirmed))

    assert [words[0] for words in shown].count("up") == 2
    assert {"--yes" in words for words in shown} == {confirmed}
    assert confirmed or not any("--skip-preview" in words for words in shown)


def test_the_api_is_checked_with_decrypted_kubeconfigs(pulumi, monkeypatch):
    exports = []

    def provider_errors(_deployment):
        exports.append(Path("calls").read_text().splitlines()[-1])
        return []

    for module in (applications, command):
        monkeypatch.setattr(module, "provider_errors", provider_errors)

    update_during_outage(pulumi, confirmed=True)
    command._create_servers(pulumi, command.Request(nodes=[], confirmed=True))

    assert ["stack export --show-secrets" in export for export in exports] == [True, True]


# After Ctrl-C, `subprocess.run` waits only a quarter of a second for its child.
@pytest.mark.filterwarnings("ignore:subprocess .* is still running:ResourceWarning")
def test_no_update_starts_after_ctrl_c_in_the_preview(pulumi, monkeypatch):
    monkeypatch.setenv("INTERRUPTED", "--non-interactive")

    with pytest.raises(KeyboardInterrupt):
        update_during_outage(pulumi, confirmed=True)
    assert _updates() == []


def test_no_second_update_starts_after_ctrl_c(pulumi, monkeypatch):
    monkeypatch.setenv("INTERRUPTED", "up")

    assert update_during_outage(pulumi, confirmed=True) == 1
    assert len(_updates()) == 1


def test_ctrl_c_during_the_preview_stops_the_replacement_of_a_server(pulumi, monkeypatch):
    command._require_preview(pulumi)
    monkeypatch.setenv("INTERRUPTED", "preview")

    with pytest.raises(OxideError, match="no server was deleted"):
        command._require_preview(pulumi)


def test_a_failed_lookup_is_repaired_in_two_updates(pulumi):
    _write_preview(
        "error: Preview failed: failed to read resource state due to unreachable cluster",
        "error: preview failed",
    )

    assert update_during_outage(pulumi, confirmed=True) == 0

    assert ["--skip-preview" in update for update in _updates()] == [True, False]


@pytest.mark.parametrize(
    ("urn", "is_lookup", "expected"),
    [(NAMESPACE, True, True), (NAMESPACE, False, False), (GATEWAY, True, False)],
)
def test_only_a_lookup_in_kubernetes_needs_the_api(urn, is_lookup, expected):
    resources = [{**_resource(urn), "external": is_lookup}]

    assert preview_needs_api(state_of(*resources)) == expected
