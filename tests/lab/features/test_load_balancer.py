"""
The API's load balancer on a new cluster, on a running one, and while control planes go down.

The tests build on each other.
"""

import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import pytest
import yaml

from lab.api import clear_faults, plan_fault
from lab.repeating import repeated
from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from tests.lab.helpers import node_events
from tests.lab.helpers.api_addresses import api_contexts, balancer_targets
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import HEALTHY, Stack
from tests.support.soak import SOAK, only_in_soak

NEEDS_REBOOT = 'machine: {udev: {rules: ["SUBSYSTEM==\\"block\\""]}}'
ANONYMOUS_AUTH = 'cluster: {apiServer: {extraArgs: {anonymous-auth: "true"}}}'
NAMES = ["edge-cp-1", "edge-cp-2", "edge-cp-3"]
MAX_OUTAGE = 40.0
"""
The longest allowed outage when one control plane fails, in seconds. It covers the load balancer's
health checks and an etcd election on a busy machine.
"""

POLL_INTERVAL = 0.5

OWN_OBJECT = """
import pulumi_kubernetes as kubernetes
own = kubernetes.Provider("own", kubeconfig=cluster.kubeconfig)
inside = pulumi.ResourceOptions(provider=own, deleted_with=cluster)
kubernetes.core.v1.Namespace("shop", metadata={"name": "shop"}, opts=inside)
"""


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """Three control planes behind a public load balancer."""
    stack = new_stack(
        "edge",
        controlPlanes="3",
        workers="1",
        rollout__nodeTimeout="180",
        api__loadBalancer="public",
        api__allowPublic="true",
    )
    stack.up()
    return stack


def _api(stack: Stack, context: str) -> KubernetesApi:
    """A client for only one API endpoint."""
    parsed = yaml.safe_load(stack.outputs()["kubeconfig"])
    chosen = next(candidate for candidate in parsed["contexts"] if candidate["name"] == context)
    clusters = [
        cluster for cluster in parsed["clusters"] if cluster["name"] == chosen["context"]["cluster"]
    ]
    return KubernetesApi(yaml.safe_dump({**parsed, "clusters": clusters}), timeout=5)


@contextmanager
def _response_gaps(api: KubernetesApi) -> Iterator[list[float]]:
    """Poll the API and collect the seconds between responses. The longest gap is the outage."""
    gaps: list[float] = []
    last = time.monotonic()

    def poll() -> None:
        nonlocal last
        with suppress(ApiUnavailableError):
            api.items("/api/v1/nodes?limit=1")
            gaps.append(time.monotonic() - last)
            last = time.monotonic()

    with repeated(poll, POLL_INTERVAL):
        yield gaps
    gaps.append(time.monotonic() - last)


def test_the_load_balancer_is_the_endpoint_and_targets_every_control_plane(stack: Stack) -> None:
    contexts = api_contexts(stack)

    assert balancer_targets(stack) == NAMES
    assert contexts[""] == contexts["admin@edge-api"] == stack.outputs()["endpoint"]
    assert {f"admin@{name}" for name in NAMES} <= contexts.keys()
    assert len(stack.nodes()) == 4


@only_in_soak
def test_control_planes_leave_the_load_balancer_before_they_reboot(stack: Stack) -> None:
    """
    The first control plane does not return, so a run fails while it is removed. The next run
    resumes.
    """
    first = stack.cloud.servers.get_by_name(NAMES[0])
    assert first is not None
    plan_fault(stack.lab, {"kind": "reboot_never_returns", "server": first.name, "count": 1})
    before = node_events.last_order(stack.lab)
    stack.set("rollout.nodeTimeout", "20")
    stack.set("talos.patches.controlPlanes[0]", NEEDS_REBOOT)
    with _response_gaps(_api(stack, "admin@edge-api")) as gaps:
        assert stack.run("up", "--yes", "--skip-preview").code != 0
        assert balancer_targets(stack) == NAMES[1:]

        clear_faults(stack.lab)
        stack.set("rollout.nodeTimeout", "180")
        first.reset().wait_until_finished()
        _wait_ready(stack)
        stack.up()

    spans = node_events.spans(node_events.of_stack(stack, after=before), "reboot")
    assert [name for name, _, _ in spans] == NAMES
    assert balancer_targets(stack) == NAMES
    assert max(gaps) < MAX_OUTAGE, sorted(gaps)[-5:]
    print(f"rolling reboots: longest gap {max(gaps):.1f} s of {len(gaps)} answers")


# The first control plane is the first endpoint in users' kubeconfigs.
@pytest.mark.parametrize("lost", NAMES if SOAK else NAMES[:1])
def test_the_api_stays_reachable_when_a_control_plane_is_lost(stack: Stack, lost: str) -> None:
    direct = [f"admin@{name}" for name in NAMES if name != lost]
    with (
        _response_gaps(_api(stack, "admin@edge-api")) as through_balancer,
        _response_gaps(_api(stack, direct[0])) as through_next_context,
    ):
        server = stack.cloud.servers.get_by_name(lost)
        assert server is not None
        server.power_off().wait_until_finished()
        time.sleep(15)
        server.power_on().wait_until_finished()
    _wait_ready(stack)

    for gaps in (through_balancer, through_next_context):
        assert len(gaps) > 5
        assert max(gaps) < MAX_OUTAGE, sorted(gaps)[-5:]
    print(
        f"{lost} lost: longest gap {max(through_balancer):.1f} s through the load balancer, "
        f"{max(through_next_context):.1f} s through the next context"
    )


@only_in_soak
def test_control_planes_that_allow_anonymous_requests_are_healthy(stack: Stack) -> None:
    stack.set("talos.patches.controlPlanes[1]", ANONYMOUS_AUTH)
    stack.up()
    # Each control plane would have dropped out by then.
    time.sleep(15)

    assert len(_api(stack, "admin@edge-api").items("/api/v1/nodes")) == 4
    assert HEALTHY in stack.assert_healthy()


@only_in_soak
@pytest.mark.parametrize("problem", ["has no service", "does not target", "no longer exists"])
def test_a_load_balancer_that_was_changed_at_hetzner_is_repaired_as_advised(stack, problem) -> None:
    balancer = stack.cloud.load_balancers.get_by_name("edge-api")
    if problem == "has no service":
        balancer.delete_service(balancer.services[0]).wait_until_finished()
    elif problem == "does not target":
        balancer.remove_target(balancer.targets[0]).wait_until_finished()
    else:
        balancer.delete()

    diagnosis = stack.diagnose().stdout
    advice = re.search(f"edge-api: {problem}[^`]*`pulumi ([^`]*)`", diagnosis)
    assert advice, diagnosis
    stack.ok(*advice[1].split(), "--yes")

    (stack.project / "kubeconfig.secret").unlink(missing_ok=True)
    eventually("a healthy cluster", lambda: stack.diagnose().returncode == 0)


def _shop_uid(stack: Stack) -> str:
    return _api(stack, "admin@edge-api").call("GET", "/api/v1/namespaces/shop")["metadata"]["uid"]


def test_a_running_cluster_can_lose_and_regain_its_load_balancer(stack: Stack) -> None:
    before = node_events.last_order(stack.lab)
    with (stack.project / "__main__.py").open("a") as program:
        program.write(OWN_OBJECT)
    stack.up()
    uid = _shop_uid(stack)
    stack.set("api.loadBalancer", "none")
    stack.up()
    assert "load balancers" not in stack.cloud_objects()
    assert "admin@edge-api" not in api_contexts(stack)

    stack.set("api.loadBalancer", "public")
    stack.up()
    assert balancer_targets(stack) == NAMES
    assert len(_api(stack, "admin@edge-api").items("/api/v1/nodes")) == 4
    # A new API endpoint does not restart or replace anything.
    assert _shop_uid(stack) == uid
    assert node_events.spans(node_events.of_stack(stack, after=before), "reboot") == []


def test_a_removed_control_plane_is_no_target_and_a_destroy_leaves_nothing(stack: Stack) -> None:
    stack.set("controlPlanes", "1")
    stack.up()
    assert balancer_targets(stack) == ["edge-cp-1"]

    stack.destroy()
    assert stack.cloud_objects() == {}


def _wait_ready(stack: Stack, seconds: float = 180) -> None:
    end = time.monotonic() + seconds
    api = KubernetesApi(stack.outputs()["kubeconfig"], timeout=5)
    while True:
        reasons = [reason for url in api.servers if (reason := api.not_ready_reason(url))]
        if not reasons:
            return
        assert time.monotonic() < end, reasons
        time.sleep(1)
