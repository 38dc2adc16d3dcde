"""Arguments that a component rejects up front, because a mistake would cause silent damage."""

from collections.abc import Callable
from typing import Any

import pulumi
import pytest

from oxide_components import (
    ClusterArgs,
    ControlPlane,
    ExtraRule,
    Firewall,
    JoinArgs,
    OxideError,
    WorkerPool,
)
from oxide_components.components.arguments.firewall_args import finished_rules
from tests.support.recording import JOIN, prepare, record

FIREWALL = {"cluster_name": "demo", "admin_cidrs": ["203.0.113.7/32"]}
PUBLIC_TALOS_RULE = ExtraRule(protocol="tcp", port="50000", source_cidrs=("0.0.0.0/0",))
STANDALONE = {"client_configuration": {}, "image_id": "4711", "subnet_id": "1-10.0.0.0/24"}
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


@pytest.mark.parametrize(
    ("overrides", "problem"),
    [
        (
            {"extra_rules": [PUBLIC_TALOS_RULE]},
            "firewall.rules[0]: 50000 opens port 50000, the Talos API, to the whole internet",
        ),
        (
            {"worker_ingress_ports": [50000]},
            "worker_ingress_ports[0]: 50000 opens port 50000, the Talos API, to the whole internet",
        ),
        (
            {"control_plane_ingress_ports": [443, 10250]},
            "control_plane_ingress_ports[1]: 10250 opens port 10250, the kubelet, to the whole internet",
        ),
    ],
)
def test_opening_the_talos_api_or_kubelet_to_the_internet_is_rejected(
    overrides: dict[str, Any], problem: str
) -> None:
    (message,) = _refusal(Firewall, {**FIREWALL, **overrides})

    assert message.startswith(f"Firewall one:{problem}")


def test_allow_public_api_permits_a_rule_for_the_whole_internet() -> None:
    args: Any = {**FIREWALL, "extra_rules": [PUBLIC_TALOS_RULE], "allow_public_api": True}

    assert len(record(lambda: Firewall("one", args)).children_of("one")) == 2


def test_admin_cidrs_are_validated_once_they_are_resolved() -> None:
    args: Any = FIREWALL
    public_args: Any = {**FIREWALL, "allow_public_api": True}

    assert len(finished_rules("worker", args, ["203.0.113.7/32"])) == 3
    assert len(finished_rules("worker", public_args, ["0.0.0.0/0"])) == 3
    # The list may be empty in the preview of a new cluster.
    assert len(finished_rules("worker", args, [])) == 3
    with pytest.raises(OxideError, match=r"Firewall:admin_cidrs\[0\]: 203.* has host bits set"):
        finished_rules("worker", args, ["203.0.113.7/24"])
    with pytest.raises(OxideError, match=r"Firewall:admin_cidrs: 0.* set api.allowPublic"):
        finished_rules("worker", args, ["0.0.0.0/0"])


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


def test_public_workers_without_a_firewall_are_rejected(join: JoinArgs) -> None:
    (message,) = _refusal(WorkerPool, {**POOL, "join": {**join, "firewall_ids": []}})

    assert message == (
        "WorkerPool one:join.firewall_ids: [] leaves every port of the public servers open to the internet; pass the ID of a firewall; "
        "to leave the servers open on purpose, use a firewall that allows all traffic"
    )


def test_private_workers_need_no_firewall(join: JoinArgs) -> None:
    args: Any = {**POOL, "join": {**join, "firewall_ids": [], "public": False}}

    assert record(lambda: WorkerPool("one", args)).children_of("one")


def test_an_even_control_plane_count_and_a_missing_route_are_rejected(
    cluster_args: ClusterArgs, client_configuration: dict[str, str]
) -> None:
    facts = {**cluster_args, "control_plane_addresses": ["10.0.0.11", "10.0.0.12"]}
    args = {"cluster": facts, "client_configuration": client_configuration, "public": False}

    *missing, even, no_route = _refusal(ControlPlane, args)
    assert [line.split(":")[1] for line in missing] == [
        *("firewall_ids", "image_id", "location", "server_type", "subnet_id")
    ]
    assert even.startswith("ControlPlane one:control_plane_addresses: 2 is even")
    assert no_route.startswith(
        "ControlPlane one:public: false leaves nodes without a default route"
    )


@pytest.mark.parametrize(
    ("component", "args", "reason"),
    [
        (Firewall, {**FIREWALL, "worker_ingress_ports": [65536]}, "is not a valid port"),
        (
            Firewall,
            {
                **FIREWALL,
                "extra_rules": [ExtraRule(protocol="tcp", port="22", source_cidrs=("office",))],
            },
            "is not a valid CIDR",
        ),
        (ControlPlane, {**STANDALONE, "cluster": "demo"}, "is not a mapping"),
        (
            ControlPlane,
            {**STANDALONE, "cluster": {"control_plane_addresses": "10.0.0.11"}},
            "is not a list",
        ),
        (
            WorkerPool,
            {**POOL, "join": {"talosconfig": "x"}},
            "join.kubeconfig: the argument is missing",
        ),
        (WorkerPool, {"join": JOIN, "autoscale": {"min": 0, "max": 2}}, "only in a cluster's"),
    ],
)
def test_a_malformed_argument_declares_nothing(component, args, reason):
    assert reason in "\n".join(_refusal(component, args))
