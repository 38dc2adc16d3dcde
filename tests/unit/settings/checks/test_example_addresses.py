"""An `adminCidrs` that was pasted from the manual would lock the user out of a new cluster."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.catalogue import OFFERS
from tests.support.stack_values import raw


@pytest.mark.parametrize(
    ("cidrs", "servers", "warned"),
    [
        (["203.0.113.7"], [], True),
        (["192.0.2.1/32", "198.51.100.0/24", "2001:db8::/64"], [], True),
        (["203.0.113.7"], ["oxide-cp-1"], False),
        (["203.0.113.7", "current"], [], False),
        (["203.0.113.7", "203.0.114.7"], [], False),
        (["current"], [], False),
    ],
)
def test_a_new_cluster_with_only_example_admin_cidrs_gets_a_warning(cidrs, servers, warned):
    hetzner = SimpleNamespace(look=lambda *_: replace(OFFERS, servers=frozenset(servers)))

    config = ClusterConfig.parse(raw({"adminCidrs": cidrs}), hetzner=hetzner)

    assert any("reserved for documentation" in warning for warning in config.warnings) == warned
