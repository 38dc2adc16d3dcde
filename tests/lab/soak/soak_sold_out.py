"""Clusters whose server orders Hetzner rejects. tests/model/test_stock.py has the variants."""

import re
from collections.abc import Callable, Iterator

import pytest

from lab import api
from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.autoscaler_stand_in import autoscaler
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import TRACEBACK, Run, Stack, run_shell


@pytest.fixture
def new_cluster(new_stack: Callable[..., Stack]) -> Iterator[Callable[..., Stack]]:
    """Creates stacks, and clears their faults and servers afterwards."""
    stacks: list[Stack] = []

    def make(name: str, **settings: object) -> Stack:
        stacks.append(new_stack(name, **settings))
        return stacks[-1]

    yield make
    for stack in stacks:
        (stack.project / "commands.log").write_text(stack.log)
        api.clear_faults(stack.lab)
        stack.discard()


def _failed_up(stack: Stack, message: str) -> Run:
    run = stack.run("up", "--yes")
    assert run.code != 0, run.text
    assert message in run.text, run.text
    assert TRACEBACK not in run.text, run.text
    return run


def _run_advised(stack: Stack, run: Run, start: str) -> None:
    """Run the printed command that starts like this."""
    command = re.search(f"`({re.escape(start)}[^`]*)`", run.text)
    assert command, run.text
    process = run_shell(stack.lab, stack.project, command[1], answer="yes\n")
    assert process.returncode == 0, process.stdout


def _servers(stack: Stack) -> dict[str, str]:
    """Type and location of all servers in the project."""
    servers = stack.cloud.servers.get_all()
    return {server.name: f"{server.server_type.name} {server.location.name}" for server in servers}


def _boot_ids(stack: Stack) -> dict[str, str]:
    return {name: node["status"]["nodeInfo"]["bootID"] for name, node in stack.nodes().items()}


def test_a_fallback_type_finishes_a_first_run_and_brings_back_a_lost_control_plane(
    new_cluster: Callable[..., Stack],
) -> None:
    stack = new_cluster("fall", controlPlanes=3, workers=1)
    api.plan_fault(stack.lab, {"kind": "sold_out", "server_type": "cx33", "stock": 2})
    api.plan_fault(stack.lab, {"kind": "sold_out", "server_type": "cx[245]3,cax*"})
    _failed_up(stack, "resource_unavailable")
    first = _servers(stack)
    assert [name.split("-")[1] for name in first] == ["cp", "cp"]

    _run_advised(stack, stack.ok("preview"), "pulumi config set --path 'fallbackServerTypes")
    stack.ok("up", "--yes")
    assert _servers(stack) == dict.fromkeys(stack.consistent_nodes(), "cpx32 nbg1") | first
    assert not stack.planned()

    # Now the flag is wrong.
    api.clear_faults(stack.lab)
    api.plan_fault(stack.lab, {"kind": "order_vanishes", "server_type": "cx33", "count": 0})
    lost = max(first)
    boots = _boot_ids(stack)
    stack.cloud.servers.get_by_name(lost).delete().wait_until_finished()
    stack.ok("up", "--yes", "--refresh")

    assert len(stack.consistent_nodes()) == 4
    assert _servers(stack)[lost] == "cpx32 nbg1"
    assert {name for name, id_ in _boot_ids(stack).items() if id_ != boots[name]} == {lost}
    assert not stack.planned()


def test_a_server_is_replaced_only_after_a_delivered_order(
    new_cluster: Callable[..., Stack],
) -> None:
    stack = new_cluster("ordered", controlPlanes=1, workers=1)
    stack.up()
    name = "ordered-worker-1"
    urn = stack.server_urn(name)
    first = stack.cloud.servers.get_by_name(name).id

    api.plan_fault(stack.lab, {"kind": "unsupported_location", "server_type": "cx33", "count": 0})
    stack.ok("preview", "--replace", urn)
    for option in ("--replace", "--target-replace"):
        run = stack.run("up", "--yes", "--skip-preview", option, urn)
        assert run.code != 0, run.text
        assert f"so {name} keeps its server" in run.text, run.text
        assert "kubeconfig" in stack.ok("stack", "output").text
        assert TRACEBACK not in run.text, run.text
    assert "keeps its server" in stack.oxide("replace", name, "--new-server", "--yes").stderr
    assert stack.cloud.servers.get_by_name(name).id == first

    stack.set("fallbackServerTypes[0]", "cpx32")
    stack.ok("up", "--yes", "--skip-preview", "--replace", urn)
    assert _servers(stack) == {"ordered-cp-1": "cx33 nbg1", name: "cpx32 nbg1"}

    api.clear_faults(stack.lab)
    api.plan_fault(stack.lab, {"kind": "listed_unavailable", "server_type": "cx*"})
    stack.ok("up", "--yes", "--replace", "**Server::*-worker-1")
    assert _servers(stack) == dict.fromkeys(stack.consistent_nodes(), "cx33 nbg1")
    assert not stack.planned()


def test_a_replacement_stops_if_the_engines_command_line_cannot_be_read(
    new_cluster: Callable[..., Stack], monkeypatch: pytest.MonkeyPatch
) -> None:
    stack = new_cluster("wrapped", controlPlanes=1, workers=1)
    launcher = stack.project / "bin" / "pulumi-resource-oxide"
    # Without `exec`, the plugin's parent is the shell.
    wrapper = f'#!/bin/sh\n"{launcher.resolve()}" "$@"\nexit\n'
    launcher.parent.unlink()
    launcher.parent.mkdir()
    launcher.write_text(wrapper)
    launcher.chmod(0o755)
    stack.up()
    name = "wrapped-worker-1"
    urn = stack.server_urn(name)
    first = stack.cloud.servers.get_by_name(name).id

    destroy = ("destroy", "--target-dependents", "--target")
    for command in (("up", "--replace"), ("up", "--target-replace"), destroy):
        run = stack.run(*command, urn, "--yes", "--skip-preview")
        assert run.code != 0, run.text
        assert "set OXIDE_IGNORE_STOCK=true" in run.text, run.text
    stack.ok("up", "--yes", "--refresh")
    assert stack.cloud.servers.get_by_name(name).id == first

    monkeypatch.setenv("OXIDE_IGNORE_STOCK", "true")
    stack.ok("up", "--yes", "--skip-preview", "--replace", urn)
    assert stack.cloud.servers.get_by_name(name).id != first
    stack.ok(*destroy, urn, "--yes", "--skip-preview")
    assert stack.cloud.servers.get_by_name(name) is None


def test_a_protected_cluster_moves_and_then_shrinks_to_its_limit(
    new_cluster: Callable[..., Stack],
) -> None:
    stack = new_cluster("move", controlPlanes=3, workers=0, deletionProtection=True)
    api.plan_fault(stack.lab, {"kind": "sold_out", "location": "nbg1"})
    _failed_up(stack, "resource_unavailable")

    stack.set("location", "fsn1")
    api.plan_fault(stack.lab, {"kind": "limit", "servers": 2})
    _failed_up(stack, "resource_limit_exceeded")
    stack.set("location", "hel1")
    _run_advised(stack, _failed_up(stack, "cannot move"), "pulumi config set controlPlaneLocations")
    stack.ok("preview")
    stack.unset("controlPlaneLocations")

    stack.set_all({"location": "fsn1", "controlPlanes": 1})
    stack.ok("up", "--yes")
    assert stack.consistent_nodes() == ["move-cp-1"]
    assert _servers(stack) == {"move-cp-1": "cx33 fsn1"}
    assert stack.cloud_objects()["primary IPs"] == ["move-cp-1-ipv4"]
    assert "protected" in stack.run("destroy", "--preview-only").text


@pytest.mark.parametrize("method", ["setting", "unprotect"])
def test_a_protected_cluster_whose_order_vanished_is_destroyed(
    new_cluster: Callable[..., Stack], method: str
) -> None:
    stack = new_cluster(method, controlPlanes=1, workers=1, deletionProtection=True)
    api.plan_fault(stack.lab, {"kind": "order_vanishes", "count": 0})
    api.plan_fault(stack.lab, {"kind": "listed_unavailable"})
    _failed_up(stack, "resource_unavailable")

    if method == "setting":
        stack.set("deletionProtection", False)
        # It fails at the server, after it has recorded the setting.
        _failed_up(stack, "oxide recover")
    else:
        stack.ok("state", "unprotect", "--all", "--yes")
    stack.ok("destroy", "--yes")
    assert stack.cloud_objects() == {}


def test_a_vanished_order_is_repeated_and_the_autoscaler_falls_back(
    new_cluster: Callable[..., Stack],
) -> None:
    stack = new_cluster("auto", controlPlanes=1, workers=0)
    pool = {"name": "burst", "autoscale.max": 2, "labels.kind": "burst"}
    pool["fallbackServerTypes[0]"] = "cpx32"
    stack.set_all({f"workerPools[0].{key}": value for key, value in pool.items()})
    enable_addons(stack, "cloudController")
    api.plan_fault(stack.lab, {"kind": "order_vanishes"})
    _failed_up(stack, "resource_unavailable")
    _run_advised(stack, stack.run("up", "--yes"), "bin/oxide recover")

    api.plan_fault(stack.lab, {"kind": "unsupported_location", "server_type": "cx33", "count": 0})
    spec = {"nodeSelector": {"kind": "burst"}, "containers": [{"name": "web", "image": "nginx"}]}
    stack.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
    with autoscaler(stack) as failures:
        eventually("a second node", lambda: len(stack.ready_nodes()) == 2)
        assert set(_servers(stack).values()) == {"cx33 nbg1", "cpx32 nbg1"}
        assert not stack.planned()
    assert failures == []
