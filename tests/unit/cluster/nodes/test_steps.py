"""The steps for a node, as a table of observed and desired states."""

from itertools import product

import pytest

from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.steps import steps
from tests.support.fakes.nodes.node_views import (
    CONFIG,
    DOWN,
    ETCD,
    LABEL,
    NO_API,
    NO_TALOS_API,
    OFF,
    TALOS,
    THIS_BOOT,
    TYPE,
    UDEV,
    journal,
    node,
)

DRAIN_STEPS = "PREPARE CORDON DRAIN"
TAINT = {
    "config": "version: v1alpha1\nmachine:\n  kubelet:\n    image: 'kubelet:v1.35.4'\n"
    "    extraConfig: {registerWithTaints: [{key: a, value: b, effect: NoExecute}]}\n"
}

TABLE = {
    "as wanted": ({}, {}, ""),
    "a label": ({}, LABEL, "APPLY"),
    "a label that Talos wants a reboot for": (
        {"asks_for_reboot": True},
        LABEL,
        f"{DRAIN_STEPS} REBOOT",
    ),
    "a taint that evicts": ({}, TAINT, "PREPARE CORDON EVICT APPLY"),
    "a key that needs a reboot": ({}, UDEV, f"{DRAIN_STEPS} REBOOT"),
    "etcd on a control plane": ({"is_control_plane": True}, ETCD, f"{DRAIN_STEPS} REBOOT"),
    "etcd on a worker": ({}, ETCD, "APPLY"),
    "another Kubernetes": ({}, {"config": CONFIG.replace("1.35.4", "1.36.1")}, ""),
    "a type": ({}, TYPE, f"{DRAIN_STEPS} CHANGE_TYPE"),
    "on a fall-back type": ({}, {**TYPE, "fallback_types": ["cx33"]}, ""),
    "Talos": ({}, TALOS, f"{DRAIN_STEPS} INSTALL REBOOT"),
    "Talos, held": ({}, {**TALOS, "is_held": True}, ""),
    "Talos, held, and a label": ({}, {**TALOS, **LABEL, "is_held": True}, "APPLY"),
    "a schematic": ({"schematic": "other"}, {}, f"{DRAIN_STEPS} INSTALL REBOOT"),
    "Talos and a label": ({}, TALOS | LABEL, f"{DRAIN_STEPS} INSTALL REBOOT"),
    "all at once": ({}, TYPE | TALOS | UDEV, f"{DRAIN_STEPS} INSTALL CHANGE_TYPE"),
    "a config may be staged": (journal(Do.REBOOT, configured_in=THIS_BOOT), {}, "APPLY"),
    "a config from an earlier boot": (journal(Do.REBOOT, configured_in="other"), {}, ""),
    "an unwanted installation": (journal(Do.INSTALL, installed_in=THIS_BOOT), {}, "REINSTALL"),
    "down, a label": (DOWN, LABEL, "APPLY"),
    "down, Talos and a label": (DOWN, TALOS | LABEL, f"APPLY {DRAIN_STEPS} INSTALL REBOOT"),
    "no API, a reverted patch": (NO_API | UDEV, {}, f"{DRAIN_STEPS} REBOOT"),
    "off": (OFF, UDEV, "START"),
    "off, a type": (OFF, TYPE, "CHANGE_TYPE"),
    "silent": (NO_TALOS_API | DOWN, UDEV | TALOS, ""),
    "silent on another type": (NO_TALOS_API | DOWN, TYPE, f"{DRAIN_STEPS} CHANGE_TYPE"),
}


@pytest.mark.parametrize(("observed", "wanted", "expected"), TABLE.values(), ids=TABLE)
def test_observed_and_desired_state_lead_to_the_expected_steps(observed, wanted, expected):
    view = node("w1", wanted, **observed)

    assert " ".join(step.name for step in steps(view, view.wanted)) == expected


def test_every_combination_has_at_most_one_restart_and_drains_before_it():
    for state, type_, talos, config in product(
        [{}, DOWN], [{}, TYPE], [{}, TALOS], [{}, LABEL, UDEV]
    ):
        view = node("w1", type_ | talos | config, **state)
        planned_steps = steps(view, view.wanted)

        restarts = [step for step in planned_steps if step in (Do.REBOOT, Do.CHANGE_TYPE)]
        assert planned_steps.count(Do.DRAIN) == len(restarts) <= 1
        assert not restarts or planned_steps[-1:] == restarts
