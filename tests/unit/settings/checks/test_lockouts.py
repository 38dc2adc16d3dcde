"""Rules of Talos' firewall that keep Oxide from the APIs."""

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.patch_settings import document, patches
from tests.support.stack_values import raw

pytestmark = pytest.mark.parametrize("port", [50000, 6443])


def _warnings(port, *subnets, place="all", **settings):
    rule = document(
        "NetworkRuleConfig",
        name="inside",
        portSelector={"ports": [port], "protocol": "tcp"},
        ingress=[{"subnet": subnet} for subnet in ("10.0.0.0/16", *subnets)],
    )
    values = raw({**patches(rule, place=place), **settings})
    if "adminCidrs" not in settings:
        values.pop("adminCidrs", None)
    return [text for text in ClusterConfig.parse(values).warnings if "NetworkRuleConfig" in text]


@pytest.mark.parametrize("settings", [{}, {"adminCidrs": ["current"]}])
def test_a_port_that_no_public_address_reaches_is_rejected(port, settings):
    with pytest.raises(ConfigError, match=rf"\(tcp {port}\) from your public IP address"):
        _warnings(port, "192.168.0.0/16", "::/0", **settings)


@pytest.mark.parametrize("subnet", ["0.0.0.0/0", "198.51.100.9/32"])
def test_a_rule_that_allows_a_public_cidr_gets_no_warning(port, subnet):
    assert _warnings(port, subnet) == []


def test_workers_need_no_public_access(port):
    assert _warnings(port, place="workers") == []


def test_a_rule_that_allows_only_a_tailnet_gets_a_warning(port):
    (warning,) = _warnings(port, "100.64.0.0/10")

    assert "Oxide connects to the nodes' public IP addresses" in warning
