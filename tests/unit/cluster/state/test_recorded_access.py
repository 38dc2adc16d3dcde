"""The commands use the way that is open, wherever a switch of `api.access` has stopped."""

import pytest
import yaml

from oxide_components.clients.kubernetes.kubeconfig import credentials, external_kubeconfig
from oxide_components.cluster.rotation.recorded_keyring import current_outputs
from oxide_components.common.facts.firewall_rules import FOR_ADMINISTRATORS
from tests.support.kubeconfigs import RAW
from tests.support.states import state_of, stored

PUBLIC = "192.0.2.1"
PRIVATE = "10.0.0.11"


def _state(*, has_rules, is_roster_private):
    endpoint = {"name": "demo-cp-1", "private_address": PRIVATE, "public_address": PUBLIC}
    endpoint["has_private_access"] = is_roster_private
    rule = {"description": f"Talos API{FOR_ADMINISTRATORS}", "sourceIps": ["203.0.113.7/32"]}
    roster = {"cluster_name": "demo", "control_planes": [endpoint]}
    return state_of(
        stored("hcloud:index/firewall:Firewall", "firewall", inputs={"rules": [rule] * has_rules}),
        stored("oxide:index:Roster", "roster", inputs=roster),
    )


@pytest.mark.parametrize("exported", [PUBLIC, PRIVATE])
@pytest.mark.parametrize(
    ("has_rules", "is_roster_private", "expected"),
    [(True, False, PUBLIC), (False, False, PUBLIC), (False, True, PRIVATE), (True, True, PUBLIC)],
    ids=["public", "closing", "private", "reopening"],
)
def test_outdated_outputs_get_the_open_address(exported, has_rules, is_roster_private, expected):
    talosconfig = {"context": "demo", "contexts": {"demo": {"endpoints": [exported]}}}
    outputs = {
        "kubeconfig": external_kubeconfig(RAW, "demo", [("demo-cp-1", exported)], None),
        "talosconfig": yaml.safe_dump(talosconfig),
    }
    state = _state(has_rules=has_rules, is_roster_private=is_roster_private)

    current = current_outputs(state, outputs)

    assert credentials(current["kubeconfig"]).servers == (f"https://{expected}:6443",)
    assert yaml.safe_load(current["talosconfig"])["contexts"]["demo"]["endpoints"] == [expected]
    assert (current == outputs) == (exported == expected)


def test_the_way_back_leaves_the_private_load_balancer():
    exported = external_kubeconfig(RAW, "demo", [("demo-cp-1", PRIVATE)], "10.0.0.254")
    state = _state(has_rules=True, is_roster_private=True)

    current = current_outputs(state, {"kubeconfig": exported, "talosconfig": ""})

    assert credentials(current["kubeconfig"]).servers == (f"https://{PUBLIC}:6443",)
