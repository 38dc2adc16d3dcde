"""
Programs that omit a pool or a component of a composed cluster. The tests build on each other.

Oxide 0.14.0 creates the cluster.
"""

import re
import time
from collections.abc import Iterator

import pytest

from lab import api
from lab.instance import Lab
from tests.lab.helpers.autoscaler_stand_in import autoscaler
from tests.lab.helpers.examples import CHARTS, example_stack, install, virtualenv_with
from tests.lab.helpers.node_events import last_order
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.packages import wheel_of_checkout
from tests.lab.helpers.stacks import TRACEBACK, Run, Stack
from tests.lab.helpers.upgrade_results import touched
from tests.support import ROOT

START = f"""\
import asyncio, sys, threading, time
import pulumi, pulumi_hcloud as hcloud
import oxide_components as oxide

controller = {{"chart": "{CHARTS}/hcloud-cloud-controller-manager"}}
plane = oxide.ControlPlane("cp", {{
    "network": oxide.Network("network", {{}}),
    "firewall": oxide.Firewall("firewall", {{"admin_cidrs": ["127.0.0.0/8"]}}),
    "image": oxide.Image("image", {{}}),
    "secrets": oxide.TalosSecrets("secrets", {{}}),
    "count": 1,
    "deletion_protection": False,
    "addons": {{"cloud_controller": controller}},
}})

def db():
    oxide.WorkerPool("db", {{"control_plane": plane, "count": 1}})

def burst():
    oxide.WorkerPool("burst", {{"control_plane": plane, "autoscale": {{"min": 1, "max": 1}}}})

def cilium():
    oxide.CiliumRelease("cilium", {{"control_plane": plane, "chart": "{CHARTS}/cilium"}})
    for name, value in plane.outputs.items():
        pulumi.export(name, value)

async def later(function):
    await asyncio.sleep(2)
    function()
"""
COMPLETE = "db(); burst(); cilium()"
INCOMPLETE = "is not part of a complete cluster"
OMITTED = "The pool db has nodes|WorkerPool db is declared after the CiliumRelease"
REFUSED = {
    "an apply": ("burst(); cilium(); plane.kubeconfig.apply(lambda _: db())", OMITTED),
    "a task": ("burst(); cilium(); task = asyncio.create_task(later(db))", OMITTED),
    "a thread": ("burst(); cilium(); threading.Timer(2, db).start()", OMITTED),
    "a deleted line": ("burst(); cilium()", OMITTED),
    "a deleted autoscaled pool": ("db(); cilium()", "The pool burst has nodes"),
    "no CiliumRelease": ("db(); burst()", INCOMPLETE),
    "an exception": ("db(); raise ValueError('own error')", "ValueError: own error"),
    "an exit with 0": ("db(); sys.exit(0)", INCOMPLETE),
}
LONGEST_REFUSAL = 60.0
"""In seconds, on a busy machine."""


@pytest.fixture(scope="module")
def stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    folder = tmp_path_factory.mktemp("omitted")
    (released,) = (ROOT / "tests" / "releases").glob("*-0.14.0-*.whl")
    virtualenv = virtualenv_with(released, folder / "venv")
    stack = example_stack(lab, "from-components", folder, virtualenv, "omitted")
    stack.create({})
    _write(stack, COMPLETE)
    stack.up()
    with autoscaler(stack):
        eventually("the autoscaled node is Ready", lambda: len(stack.ready_nodes()) == 3)
    install(wheel_of_checkout(folder / "wheel"), virtualenv)
    yield stack
    stack.discard()


def _write(stack: Stack, end: str) -> None:
    (stack.project / "__main__.py").write_text(f"{START}\n{end}\n")


def _servers(stack: Stack) -> dict[int, str]:
    return {server.id: server.labels["pool"] for server in stack.cloud.servers.get_all()}


def _harmless_up(stack: Stack, end: str, *options: str) -> Run:
    _write(stack, end)
    servers = _servers(stack)
    urns = {resource["urn"] for resource in stack.resources()}
    outputs = set(stack.outputs())
    order = last_order(stack.lab)
    began = time.monotonic()
    run = stack.run("up", "--yes", *options)
    seconds = time.monotonic() - began
    print(f"{seconds:.0f} s\n{run.text}")

    assert touched(stack, order) == set()
    assert _servers(stack) == servers
    assert {resource["urn"] for resource in stack.resources()} >= urns
    assert set(stack.outputs()) >= outputs
    assert run.code == 0 or seconds < LONGEST_REFUSAL
    return run


@pytest.mark.parametrize("options", [(), ("--skip-preview",)], ids=["preview", "no preview"])
@pytest.mark.parametrize(("end", "error"), REFUSED.values(), ids=REFUSED)
def test_a_program_with_an_omission_is_refused(
    stack: Stack, end: str, error: str, options: tuple[str, ...]
) -> None:
    run = _harmless_up(stack, end, *options)

    assert run.code != 0
    assert re.search(error, run.text)
    assert TRACEBACK not in run.text or "raise" in end or "threading" in end


@pytest.mark.parametrize(
    "options",
    [
        ("--continue-on-error",),
        ("--target", "**Roster**", "--target", "**db**", "--continue-on-error"),
        ("--target", "**::cp-burst-nodes", "--target-dependents"),
        ("--target", "**::db**", "--target-dependents"),
    ],
    ids=" ".join,
)
def test_no_option_removes_an_omitted_pool(stack: Stack, options: tuple[str, ...]) -> None:
    _harmless_up(stack, "cilium()", "--skip-preview", *options)


@pytest.mark.parametrize(
    ("end", "error"),
    [
        ("burst(); cilium()", "omitted-db-1 has not been removed from the cluster"),
        ("db(); cilium()", "The pool burst has nodes"),
    ],
    ids=["fixed", "autoscaled"],
)
def test_a_run_that_excludes_both_checks_stops_at_the_deletion(
    stack: Stack, end: str, error: str
) -> None:
    servers = _servers(stack)
    excluded = ("--exclude", "**Roster**", "--exclude", "**ClusterIdentity**")
    _write(stack, end)
    run = stack.run("up", "--yes", "--skip-preview", *excluded)
    _write(stack, COMPLETE)
    stack.up()

    assert error in run.text
    assert _servers(stack) == servers


@pytest.mark.parametrize(
    "end",
    [
        "db(); hcloud.get_images(); burst(); hcloud.get_images(); cilium()",
        "db(); burst(); pulumi.run(lambda: later(cilium))",
    ],
    ids=["blocking calls", "an asynchronous program"],
)
def test_a_correct_program_keeps_every_node(stack: Stack, end: str) -> None:
    run = _harmless_up(stack, end)

    assert run.code == 0


def test_a_pool_that_never_got_a_server_may_be_omitted(stack: Stack) -> None:
    sold_out = (
        'oxide.WorkerPool("big", {"control_plane": plane, "count": 1, "server_type": "cx53"})'
    )
    api.plan_fault(stack.lab, {"kind": "sold_out", "server_type": "cx53"})
    _write(stack, f"{sold_out}; {COMPLETE}")
    assert "resource_unavailable" in stack.run("up", "--yes", "--skip-preview").text
    servers = _servers(stack)

    _write(stack, COMPLETE)
    stack.up()

    assert _servers(stack) == servers


@pytest.mark.parametrize(
    ("pool", "others", "options"), [("burst", "db()", ("--skip-preview",)), ("db", "pass", ())]
)
def test_the_printed_steps_remove_a_pool(
    stack: Stack, pool: str, others: str, options: tuple[str, ...]
) -> None:
    remaining = {id_: name for id_, name in _servers(stack).items() if name != pool}
    refused = _harmless_up(stack, f"{others}; cilium()", *options)
    (line,) = {*re.findall(r"`(oxide\.WorkerPool.*)`", refused.text)}

    for end in (f"{others}; {line}; cilium()", f"{others}; cilium()"):
        _write(stack, end)
        stack.ok("up", "--yes", *options)

    assert _servers(stack) == remaining
    assert len(stack.nodes()) == len(remaining)


def test_a_destroy_needs_no_steps(stack: Stack) -> None:
    _write(stack, COMPLETE)
    stack.up()
    with autoscaler(stack):
        eventually("the autoscaled node is Ready", lambda: len(stack.ready_nodes()) == 3)
    _write(stack, "cilium()")

    stack.destroy()

    assert stack.cloud_objects() == {}
