"""A running cluster is not advised to change what only a new cluster can change."""

import re
from dataclasses import fields, replace
from types import SimpleNamespace
from typing import Any

import pytest

from oxide_components.cluster.identity.props import SETTING, IdentityProps
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.permanent import PERMANENT_PATHS
from tests.support.bad_settings import BAD
from tests.support.catalogue import OFFERS
from tests.support.stack_values import raw

NATIVE = {"cilium.routingMode": "native", "network.cidr": "10.0.0.0/16"}
PRIVATE = {"network.publicNodes": "none", "network.natGateway": "10.0.0.250"}


def _messages(values: dict[str, Any], *, is_running: bool) -> tuple[str, ...]:
    catalogue = replace(OFFERS, servers=frozenset(["oxide-cp-1"] if is_running else []))
    try:
        hetzner = SimpleNamespace(look=lambda *_: catalogue)
        return ClusterConfig.parse(raw(values), hetzner=hetzner).warnings
    except ConfigError as error:
        return error.problems


def test_permanent_settings_match_the_immutable_fields_of_the_identity() -> None:
    fixed = {field.metadata.get(SETTING, "").partition(" ")[0] for field in fields(IdentityProps)}

    # Only the zone of the location is fixed.
    assert fixed - {"", "location"} == PERMANENT_PATHS


@pytest.mark.parametrize(
    ("values", "if_new", "if_running"),
    [
        ({"workers": 40}, "a larger podCidr", "; use fewer, larger nodes"),
        ({"workers": 7, "network.workerSubnet": "10.0.1.0/29"}, "larger subnet", "; use fewer"),
        (NATIVE, "use tunnel", "'addons.cloudController' true`"),
        (
            {"cilium.values.routingMode": "native", "addons.cloudController": True},
            "'network.cidr' 10.0.0.0/16`",
            "cilium.values.routingMode",
        ),
        (PRIVATE | {"adminCidrs": ["192.0.3.7"]}, "publicNodes to all", "; remove it"),
        ({"network.publicNodes": "none"}, "network.id", "; set network.natGateway"),
        ({"network.nodeCidrMaskSize": 26}, "mask size of 25", "; lower the kubelet's maxPods"),
        ({"podCidr": "10.0.64.1/20"}, "config set podCidr", "restore the value"),
        ({"serviceCidr": "10.0.0.0/24"}, "choose CIDRs", "restore the value"),
        ({"podCidrs": "10.0.64.0/20"}, "; did you mean", "; remove it, unless the cluster was"),
    ],
)
def test_the_fix_depends_on_whether_the_cluster_exists(
    values: dict[str, Any], if_new: str, if_running: str
) -> None:
    (new,) = _messages(values, is_running=False)
    (running,) = _messages(values, is_running=True)

    assert if_new in new
    assert if_new not in running
    assert if_running in running


@pytest.mark.slow
def test_no_fix_for_a_running_cluster_sets_a_permanent_setting() -> None:
    advice = re.compile(rf"; .*\b(set|use|choose|or) (an? \w+ )?({'|'.join(PERMANENT_PATHS)})\b")
    messages = {text for bad in BAD for text in _messages(bad.values, is_running=True)}
    unconditional = [text for text in messages if not re.search("new cluster|was created", text)]

    assert len(unconditional) > 200
    assert list(filter(advice.search, unconditional)) == []
