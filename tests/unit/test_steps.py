"""The steps for a node, as a table of observed and desired states."""

from dataclasses import replace
from itertools import product

import pytest

from oxide_components.facts.nodes import WantedNode
from oxide_components.kubernetes.objects import KubeNode
from oxide_components.nodes.observation import Observed, Power
from oxide_components.nodes.steps import Step, steps

CONFIG = "version: v1alpha1\nmachine:\n  kubelet: {image: 'kubelet:v1.35.4'}\n"
LABEL = {"config": f"{CONFIG}  nodeLabels: {{a: b}}\n"}
UDEV = {"config": f"{CONFIG}  udev: {{rules: [a]}}\n"}
ETCD = {"config": f"{CONFIG}cluster:\n  etcd: {{extraArgs: {{a: b}}}}\n"}
TYPE = {"server_type": "cx43"}
TALOS = {"talos_version": "v1.14.1"}
SCHEMATIC = {"schematic_id": "other", "needs_schematic": True}
UNFINISHED = {"is_unfinished": True}


def _node(ready):
    return {"node": KubeNode({"status": {"conditions": [{"type": "Ready", "status": ready}]}})}


DOWN = _node("Unknown")
SILENT = {"config": None, "talos_version": None, "schematic": None}
NO_API = {"is_registered": None, "node": None}
LOCKED_OUT = {**SILENT, **NO_API, "is_voting": False, "serves_api": False}
OFF = {**SILENT, **DOWN, "power": Power.OFF}

OBSERVED = Observed(
    name="demo-worker-1",
    is_control_plane=False,
    power=Power.ON,
    server_type="cx33",
    config=CONFIG,
    talos_version="v1.13.9",
    schematic="abc",
    is_registered=True,
    **_node("True"),
)
WANTED = WantedNode(
    name="demo-worker-1",
    role="worker",
    pool="worker",
    server_type="cx33",
    config=CONFIG,
    talos_version="v1.13.9",
    schematic_id="abc",
)

TABLE = {
    "as wanted": ({}, {}, ""),
    "a label": ({}, LABEL, "APPLY"),
    "a key that needs a reboot": ({}, UDEV, "DRAIN STAGE REBOOT"),
    "etcd on a control plane": ({"is_control_plane": True}, ETCD, "DRAIN STAGE REBOOT"),
    "etcd on a worker": ({}, ETCD, "APPLY"),
    "another Kubernetes": ({}, {"config": CONFIG.replace("1.35.4", "1.36.1")}, ""),
    "a type": ({}, TYPE, "DRAIN CHANGE_TYPE"),
    "on a fall-back type": ({}, {**TYPE, "fallback_types": ["cx33"]}, ""),
    "Talos": ({}, TALOS, "DRAIN INSTALL REBOOT"),
    "Talos, held": ({}, {**TALOS, "is_held": True}, ""),
    "Talos, held, and a label": ({}, {**TALOS, **LABEL, "is_held": True}, "APPLY"),
    "a schematic": ({}, SCHEMATIC, "DRAIN INSTALL REBOOT"),
    "an image of the user's": ({"schematic": "own"}, {}, ""),
    "a schematic that was reverted": (
        {"schematic": "bad"},
        {"needs_schematic": True},
        "DRAIN INSTALL REBOOT",
    ),
    "Talos and a label": ({}, {**TALOS, **LABEL}, "DRAIN INSTALL STAGE REBOOT"),
    "all at once": ({}, {**TYPE, **TALOS, **UDEV}, "DRAIN INSTALL STAGE CHANGE_TYPE"),
    "a config may be staged": ({}, {"is_unfinished": True}, "APPLY"),
    "down, a label": (DOWN, LABEL, "APPLY"),
    "down, Talos and a label": (DOWN, {**TALOS, **LABEL}, "APPLY DRAIN INSTALL REBOOT"),
    "no API, a reverted patch": ({**NO_API, **UDEV}, {}, "DRAIN STAGE REBOOT"),
    "off": (OFF, UDEV, "START"),
    "off, a type": (OFF, TYPE, "CHANGE_TYPE"),
    "silent but Ready": (SILENT, {**TYPE, **UNFINISHED}, "WAIT"),
    "silent, and nothing else answers": (LOCKED_OUT, {**TYPE, **UNFINISHED}, "WAIT"),
    "silent to etcd checks, but Ready": ({**SILENT, "is_voting": False}, TYPE, "WAIT"),
    "silent and NotReady, but serving": ({**SILENT, **DOWN, "serves_api": True}, TYPE, "WAIT"),
    "silent and down": ({**SILENT, **DOWN}, {"is_unfinished": True}, "WAIT"),
    "silent on another type": ({**SILENT, **DOWN}, TYPE, "DRAIN CHANGE_TYPE"),
    "silent since a reverted change": ({**SILENT, **DOWN}, {**UDEV, **UNFINISHED}, "WAIT"),
    "type unknown": ({"server_type": None}, {}, "WAIT"),
    "version unknown": ({"talos_version": None}, {}, "WAIT"),
    "schematic unknown": ({"schematic": None}, SCHEMATIC, "WAIT"),
}


@pytest.mark.parametrize(("observed", "wanted", "expected"), TABLE.values(), ids=TABLE)
def test_steps(observed, wanted, expected):
    found = steps(replace(OBSERVED, **observed), replace(WANTED, **wanted))

    assert " ".join(step.name for step in found) == expected


def test_a_control_plane_that_never_started_gets_its_type_unless_it_shows_life():
    silent, wanted = replace(OBSERVED, **LOCKED_OUT), replace(WANTED, **TYPE)

    assert steps(silent, wanted, never_started=True) == [Step.DRAIN, Step.CHANGE_TYPE]
    assert steps(silent, WANTED, never_started=True) == [Step.WAIT]
    assert steps(replace(silent, serves_api=True), wanted, never_started=True) == [Step.WAIT]


def test_every_combination_has_at_most_one_restart_and_drains_before_it():
    for state, *changes in product([{}, DOWN], [{}, TYPE], [{}, TALOS], [{}, LABEL, UDEV]):
        wanted = replace(WANTED, **{key: one[key] for one in changes for key in one})
        found = steps(replace(OBSERVED, **state), wanted)

        restarts = [step for step in found if step in (Step.REBOOT, Step.CHANGE_TYPE)]
        assert found.count(Step.DRAIN) == len(restarts) <= 1
        assert not restarts or found[-1:] == restarts
