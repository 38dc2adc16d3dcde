"""An unclear answer about etcd never counts as healthy."""

from unittest.mock import Mock

import pytest

from oxide_components.clients.talos import etcd
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.errors import OxideError


def _status(leader):
    return f"NODE   LEADER   LEARNER\nnode   {leader}     false"


def _reasons(**outputs):
    talosctl = Mock(run=lambda *_, node, **__: outputs[node])
    nodes = [Endpoint(name=name, private_address=name, public_address=name) for name in outputs]
    return etcd.unhealthy_reasons(talosctl, nodes)


def test_members_must_agree_on_their_leader():
    assert _reasons(a=_status("aaaa"), b=_status("aaaa")) == []
    assert _reasons(a=_status("aaaa"), b=_status("bbbb")) == ["no common leader: aaaa, bbbb"]


def test_a_member_without_a_status_is_unhealthy():
    assert _reasons(a=_status("aaaa"), b="") == ["b: etcd reports no state"]


def test_an_unknown_format_is_an_error():
    with pytest.raises(OxideError, match="expected a table"):
        _reasons(a='{"leader": "aaaa"}')
