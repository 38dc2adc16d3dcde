"""Arguments that a component rejects up front, because a mistake would cause silent damage."""

from collections.abc import Callable
from contextlib import nullcontext
from typing import Any

import pulumi
import pytest

from oxide_components import JoinArgs, WorkerPool, testing
from tests.support.composed_cluster import compose
from tests.support.failed_program import program_failure
from tests.support.recording import JOIN, prepare, record

pytestmark = pytest.mark.usefixtures("offline")

PUBLIC_TALOS_RULE = {"protocol": "tcp", "port": "50000", "source_cidrs": ["0.0.0.0/0"]}
POOL = {"name": "db", "count": 2, "server_type": "cx33"}


def _refusal(component: Callable[..., object], args: Any) -> list[str]:
    """Return the reported problems, and assert that no resource was declared."""
    recorder = prepare()
    # Pulumi shows a RunError without a traceback.
    with pytest.raises(pulumi.RunError) as refused:
        component("one", args)
    assert recorder.registrations == []
    header, *problems = str(refused.value).split("\n  ")
    assert header == f"The configuration has {len(problems)} problem{'s' * (len(problems) > 1)}:"
    return problems


def _composed_refusal(**specs: Any) -> list[str]:
    (_, *problems), created = program_failure(lambda: compose(**specs))
    assert created == []
    return problems


@pytest.mark.parametrize(
    ("specs", "problem"),
    [
        (
            {"firewall": {"extra_rules": [PUBLIC_TALOS_RULE]}},
            "extra_rules[0]: 50000 opens port 50000, the Talos API, to the whole internet",
        ),
        (
            {"firewall": {"worker_ingress_ports": [50000]}},
            "worker_ingress_ports[0]: 50000 opens port 50000, the Talos API, to the whole internet",
        ),
        (
            {"firewall": {"worker_ingress_ports": [443, 10250]}, "pools": {}},
            "worker_ingress_ports[1]: 10250 opens port 10250, the kubelet, to the whole internet",
        ),
    ],
)
def test_opening_the_talos_api_or_kubelet_to_the_internet_is_rejected(
    specs: dict[str, Any], problem: str
) -> None:
    (message,) = _composed_refusal(**specs)

    assert message.startswith(f"Firewall c-firewall:{problem}")


def test_allow_public_api_permits_a_rule_for_the_whole_internet() -> None:
    args = {"extra_rules": [PUBLIC_TALOS_RULE], "allow_public_api": True}

    assert len(record(lambda: compose(firewall=args)).children_of("c-firewall")) == 2


@pytest.mark.parametrize(
    ("recorded", "allow_public", "problem"),
    [
        (["203.0.113.7/32"], False, None),
        (["0.0.0.0/0"], True, None),
        # The list may be empty in the preview of a new cluster.
        ([], False, None),
        (["203.0.113.7/24"], False, r"Firewall:admin_cidrs\[0\]: 203.* has host bits set"),
        (["0.0.0.0/0"], False, r"Firewall:admin_cidrs: 0.* set .*allow"),
    ],
)
def test_detected_admin_cidrs_are_validated_once_they_are_resolved(
    recorded: list[str], allow_public: bool, problem: str | None
) -> None:
    mocks = testing.Mocks({"oxide:index:ClusterIdentity": {"admin_cidrs": recorded}})
    args = {"admin_cidrs": None, "allow_public_api": allow_public}

    with pytest.raises(pulumi.RunError, match=problem) if problem else nullcontext():
        stack = testing.run(lambda: compose(firewall=args), mocks=mocks)
        assert len(stack.named("c-firewall-worker").inputs["rules"]) == 3


@pytest.mark.parametrize(
    ("overrides", "problem"),
    [
        ({"name": "cp"}, "name: cp is reserved for the control planes; use another name"),
        ({"name": "Bad Name!"}, 'name: "Bad Name!" is not a valid DNS label'),
        ({"count": -3}, "count: -3 is less than 0; use 0 to 100"),
        ({"count": "three"}, "count: three is not a whole number; use 0 to 100"),
        ({"count": 2.5}, "count: 2.5 is not a whole number"),
        ({"generation": 0}, "generation: 0 is less than 1"),
        ({"server_type": "big"}, "server_type: big is not a Hetzner server type"),
        (
            {"labels": {"node-role.kubernetes.io/x": ""}},
            'labels["node-role.kubernetes.io/x"]: "" is reserved',
        ),
        (
            {"taints": [{"key": "a", "effect": "NoSchedul"}]},
            "taints[0].effect: NoSchedul is not one of NoSchedule",
        ),
        ({"config_patches": ["machine: ["]}, "config_patches[0]: "),
        ({"taints": [pulumi.Output.from_input("b")]}, "taints[0]: an Output is not supported here"),
        ({"skip_nodes": ["demo-db-3"]}, "skip_nodes[0]: demo-db-3 is not a node of this pool"),
        ({"cout": 3}, "cout: 3 is set for a key that does not exist; did you mean count?"),
    ],
)
def test_pool_arguments_are_validated_like_stack_settings(
    join: JoinArgs, overrides: dict[str, Any], problem: str
) -> None:
    (message,) = _refusal(WorkerPool, {**POOL, "join": join, **overrides})

    assert message.startswith(f"WorkerPool one:{problem}")


@pytest.mark.parametrize("wrap", [dict, pulumi.Output.from_input], ids=["plain", "output"])
def test_a_pool_with_join_skips_nodes(wrap: Any) -> None:
    def program() -> None:
        WorkerPool("one", {**POOL, "join": wrap(JOIN), "skip_nodes": ["demo-db-2"]})

    recorder = record(program)
    steps = [*recorder.of_type("oxide:index:Node"), *recorder.of_type("oxide:index:Roster")]

    assert [step.inputs["skip_nodes"] for step in steps] == [["demo-db-2"]] * 3


def test_an_even_control_plane_count_and_a_missing_route_are_rejected() -> None:
    plane = {"count": 2, "firewall": None}

    even, no_route = _composed_refusal(plane=plane, network={"public_nodes": "none"})

    assert even.startswith("ControlPlane c-cp:count: 2 is even")
    assert no_route.startswith("Network c-network:public_nodes: none")


@pytest.mark.parametrize(
    ("args", "reason"),
    [
        ({"worker_ingress_ports": [65536]}, "65536 is not a port"),
        ({"extra_rules": [{**PUBLIC_TALOS_RULE, "source_cidrs": ["office"]}]}, "office is not a"),
    ],
)
def test_a_malformed_firewall_argument_creates_nothing(args, reason):
    assert reason in "\n".join(_composed_refusal(firewall=args))


@pytest.mark.parametrize(
    ("args", "reason"),
    [
        ({**POOL, "join": "demo"}, "join: the argument is not a mapping or an output"),
        ({**POOL, "join": {**JOIN, "kubeconfig": None}}, "join: the argument lacks kubeconfig"),
        ({"join": JOIN, "autoscale": {"min": 0, "max": 2}}, "only in a cluster's"),
    ],
)
def test_a_malformed_pool_argument_declares_nothing(args, reason):
    assert reason in "\n".join(_refusal(WorkerPool, args))
