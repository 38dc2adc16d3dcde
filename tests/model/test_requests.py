"""Hetzner allows a project 3,600 requests an hour, which is 36 for each of 100 nodes."""

import math
from dataclasses import replace

from tests.support.soak import SOAK

from . import cloud
from .desired_settings import ClusterSpec, Pool
from .life import Life

NODES = 100 if SOAK else 6
PAGE = 50


def test_a_talos_upgrade_needs_at_most_half_of_the_rate_limit(monkeypatch):
    settings = ClusterSpec.settings
    monkeypatch.setattr(
        ClusterSpec, "settings", lambda spec: settings(spec) | {"podCidr": "10.0.128.0/17"}
    )
    life = Life(1)
    spec = ClusterSpec(pools={"worker": Pool(count=NODES - 3)})
    assert life.up(spec).ok
    requests = []

    def count(owner, name):
        real = getattr(owner, name)

        def counted(*arguments, **options):
            response = real(*arguments, **options)
            is_list = name == "get_all" and options
            if is_list or name != "get_all":
                requests.extend([name] * (math.ceil(len(response) / PAGE or 1) if is_list else 1))
            return response

        monkeypatch.setattr(owner, name, counted)

    for owner in (cloud._Servers, cloud._Objects):
        count(owner, "get_all")
        count(owner, "get_by_id")
    count(cloud._BoundServer, "update")
    count(cloud._BoundServer, "reload")

    assert life.up(replace(spec, talos=1)).ok

    print(f"{len(requests)} requests for {NODES} nodes")
    assert NODES < len(requests) <= 18 * NODES
