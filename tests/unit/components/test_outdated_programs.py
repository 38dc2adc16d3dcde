"""A program for the standalone components of Oxide 0.14 stops before it registers anything."""

from typing import Any

import pulumi
import pytest

import oxide_components as oxide
from tests.support.failed_program import program_failure
from tests.support.recording import FACTS, JOIN, prepare

STEPS = "migration steps in CHANGELOG.md"
SUBNETS = {"control_subnet_cidr": "10.0.0.0/24", "worker_subnet_cidr": "10.0.1.0/24"}
WITHOUT_CREDENTIALS = {key: value for key, value in JOIN.items() if key != "talosconfig"}


@pytest.mark.parametrize(
    ("component", "args"),
    [
        ("Network", {"cluster_name": "c", "network_zone": "z", "cidr": "10.0.0.0/21", **SUBNETS}),
        ("Firewall", {"cluster_name": "c", "admin_cidrs": ["203.0.113.7/32"]}),
        ("TalosSecrets", {"config_contract": "v1.13"}),
        ("ControlPlane", {"cluster": FACTS, "server_type": "cx33", "image_id": "4711"}),
        ("CiliumRelease", {"version": "1.19.6", "values": {}}),
        ("WorkerPool", {"join": WITHOUT_CREDENTIALS, "count": 1}),
    ],
)
def test_standalone_arguments_register_nothing(component: str, args: Any) -> None:
    recorder = prepare()

    with pytest.raises(pulumi.RunError, match=f"{component} one:.* {STEPS}"):
        getattr(oxide, component)("one", args)

    assert recorder.registrations == []


@pytest.mark.parametrize("count", [0, 1])
def test_an_output_with_a_handwritten_join_creates_nothing(count: int) -> None:
    def program() -> None:
        oxide.WorkerPool("db", {"join": pulumi.Output.secret(WITHOUT_CREDENTIALS), "count": count})

    (line,), created = program_failure(program)

    assert line.startswith("WorkerPool db:join: the argument lacks talosconfig")
    assert line.endswith(STEPS)
    assert created == []


def test_an_args_type_leads_to_the_spec_and_the_migration() -> None:
    assert not hasattr(oxide, "ControlPlaneArgs")
    with pytest.raises(AttributeError, match=f"ControlPlaneSpec.* {STEPS}"):
        _ = oxide.ControlPlaneArgs
