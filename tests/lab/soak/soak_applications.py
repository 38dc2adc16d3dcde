"""
A program with its own objects and charts goes through each repair, with the printed or documented
commands. The tests build on each other.
"""

import os
import re
import shlex
import signal
from contextlib import contextmanager

import pytest

from tests.lab.helpers.applications import (
    OPTIONS,
    OWN_PROVIDER,
    UNREACHABLE,
    application_uids,
    application_urns,
    declare_applications,
    deployed_texts,
)
from tests.lab.helpers.documented_restore import (
    documented,
    restore_commands,
    run_documented,
    take_snapshot,
)
from tests.lab.helpers.interrupted_runs import interrupt
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.rotation import GENERATION_SETTING, refresh_credentials
from tests.lab.helpers.stacks import run_shell
from tests.support import ROOT

RECIPES = {"options": OPTIONS, "provider": OWN_PROVIDER}


@pytest.fixture(scope="module", params=RECIPES)
def stack(request, new_stack):
    stack = new_stack(request.param, controlPlanes=3, workers=0)
    declare_applications(stack, RECIPES[request.param])
    stack.ok("up", "--yes")
    yield stack
    stack.discard()


@contextmanager
def _keeping_applications(stack):
    urns = application_urns(stack)
    uids = application_uids(stack)
    yield
    assert len(urns) == 6
    assert application_urns(stack) == urns
    assert application_uids(stack) == uids


def _server(stack, index):
    return stack.cloud.servers.get_by_name(f"{stack.name}-cp-{index}")


def _run(stack, command):
    needs_confirmation = re.search("oxide (recover|replace)", command)
    result = run_shell(
        stack.lab, stack.project, f"{command} --yes" if needs_confirmation else command
    )
    print(result.stdout)
    assert result.returncode == 0


def _follow_diagnosis(stack, problem):
    diagnosis = stack.diagnose().stdout
    advice = re.search(f"{problem}[^`]*`([^`]*)`", diagnosis)
    assert advice, diagnosis
    _run(stack, advice[1])


def _assert_deploys(stack, text, *kubectl_options):
    stack.set("app:text", text)
    stack.ok("up", "--yes")
    assert deployed_texts(stack, *kubectl_options) == [text] * 3


def test_an_update_without_changes_is_silent(stack):
    assert "warning" not in stack.ok("up", "--yes", "--expect-no-changes").text


def test_an_update_takes_no_field_from_another_manager(stack):
    # Pulumi's provider always takes over the fields of the managers `kubectl-*`.
    patch = ("-n", "shop", "patch", "service", "manifest", "--field-manager=operator", "--patch")
    stack.kubectl(*patch, '{"spec": {"externalName": "manual"}}')
    stack.set("app:text", "forced")
    run = stack.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert 'conflict with "operator"' in run.text
    assert "manual" in deployed_texts(stack)
    _run(stack, "PULUMI_K8S_ENABLE_PATCH_FORCE=true pulumi up --skip-preview")


def test_only_kubernetes_options_deploy_while_the_first_control_plane_is_off(stack):
    second = f"--context=admin@{stack.name}-cp-2"
    with _keeping_applications(stack):
        _server(stack, 1).power_off().wait_until_finished()
        stack.set("app:text", "targeted")
        if stack.name == "options":
            stack.ok("refresh", "--preview-only")
            stack.ok("up", "--yes", "--target", "**::shop-release")
            assert "targeted" in deployed_texts(stack, second)
            _assert_deploys(stack, "outage", second)
        else:
            run = stack.run("up", "--yes")
            assert run.code != 0
            assert UNREACHABLE in run.text
        assert f"`hcloud server poweron {stack.name}-cp-1`" in stack.diagnose().stdout
        _server(stack, 1).power_on().wait_until_finished()
        eventually("all nodes are Ready", lambda: len(stack.ready_nodes()) == 3)


def test_a_deleted_control_plane_is_created_again(stack):
    with _keeping_applications(stack):
        _server(stack, 1).delete().wait_until_finished()
        stack.set("app:text", "recreated")
        _follow_diagnosis(stack, "has no server at Hetzner")

    assert len(stack.consistent_nodes()) == 3
    assert deployed_texts(stack) == ["recreated"] * 3


def test_a_dead_control_plane_gets_a_new_server(stack):
    old = _server(stack, 1)
    with _keeping_applications(stack):
        old.power_off().wait_until_finished()
        _run(stack, f"bin/oxide replace {old.name} --new-server")

    assert _server(stack, 1).id != old.id
    assert len(stack.consistent_nodes()) == 3


def test_a_firewall_that_was_closed_at_hetzner_is_opened(stack):
    firewall = stack.cloud.firewalls.get_by_name(f"{stack.name}-control-plane")
    with _keeping_applications(stack):
        for action in firewall.set_rules([]):
            action.wait_until_finished()
        _follow_diagnosis(stack, "was changed outside Pulumi")


def test_a_new_admin_address_is_allowed(stack):
    manual = (ROOT / "docs" / "troubleshooting.md").read_text()
    command = re.search("pulumi config set adminCidrs .*", manual)[0]
    with _keeping_applications(stack):
        stack.set("adminCidrs[0]", "198.51.100.9/32")
        locked_out = stack.run("up", "--yes", "--target", "**Firewall**")
        assert UNREACHABLE in locked_out.text
        _run(stack, command.replace("<your address>/32", "127.0.0.0/8") + " --skip-preview")
        _assert_deploys(stack, "allowed")


@pytest.mark.parametrize(
    "heading", ["All control planes are lost", "The control planes run, etcd is lost"]
)
def test_a_snapshot_is_restored(stack, heading):
    with _keeping_applications(stack):
        take_snapshot(stack)
        _assert_deploys(stack, "newer")
        if heading.startswith("All"):
            for index in (1, 2, 3):
                _server(stack, index).delete().wait_until_finished()
        # `run_documented` adds --skip-preview, as the manual says for programs with charts.
        for command in restore_commands(heading):
            run_documented(stack, command)
        _run(stack, shlex.join(documented("After a restore")[-1]))

    assert deployed_texts(stack) == ["newer"] * 3
    _assert_deploys(stack, "restored")
    eventually("all nodes are Ready", lambda: len(stack.ready_nodes()) == 3)


def test_the_cas_are_rotated(stack):
    with _keeping_applications(stack):
        stack.set(GENERATION_SETTING, 2)
        for number in (1, 2, 3):
            stack.set("app:text", f"pass-{number}")
            print(stack.ok("up", "--yes").text)
            refresh_credentials(stack)
            assert deployed_texts(stack) == [f"pass-{number}"] * 3


def test_a_killed_update_is_recovered(stack):
    with _keeping_applications(stack):
        stack.set_all({"workers": 1, "app:text": "killed"})
        code = interrupt(stack, lambda pid: os.kill(pid, signal.SIGKILL), 4)
        assert code == -signal.SIGKILL
        _run(stack, "bin/oxide recover")

    assert len(stack.consistent_nodes()) == 4
    assert deployed_texts(stack) == ["killed"] * 3


def test_a_dead_cluster_is_destroyed(stack):
    for index in (1, 2, 3):
        _server(stack, index).power_off().wait_until_finished()

    stack.ok("destroy", "--yes")

    assert stack.cloud_objects() == {}
    assert stack.resources() == []


def test_moving_from_an_own_provider_to_the_options_replaces_nothing(new_stack):
    """The two providers differ in their identifier and, with a load balancer, in their address."""
    settings = {"api.loadBalancer": "public", "api.allowPublic": True}
    stack = new_stack("moving", controlPlanes=1, workers=0, **settings)
    declare_applications(stack, OWN_PROVIDER)
    stack.up()

    with _keeping_applications(stack):
        declare_applications(stack, OPTIONS)
        assert {kind for _, kind in stack.planned()} == {"pulumi:providers:kubernetes"}
        stack.up()
        assert stack.planned() == {}
        _assert_deploys(stack, "moved")
