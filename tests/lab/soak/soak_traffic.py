"""Planned changes of nodes fail no request, with Hetzner's default health check."""

import pytest

from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.sites import WARNING, deploy_sites, no_failed_request

POOL = {"workers": "0", "workerPools[0].name": "old", "workerPools[0].count": "2"}
UPGRADE = {"talosVersion": "v1.15.2"}


@pytest.fixture
def new_site(new_stack):
    stacks = []

    def create(name, settings, node):
        stack = new_stack(name, **{"controlPlanes": "1", "talosVersion": "v1.15.0", **settings})
        stacks.append(stack)
        enable_addons(stack, "cloudController")
        stack.up()
        deploy_sites(stack, f"{name}-{node}")
        return stack

    yield create
    for stack in stacks:
        stack.destroy()


CHANGES = {
    "upgrade": ({"workers": "2"}, "worker-1", UPGRADE),
    "shrink": ({"workers": "3"}, "worker-3", {"workers": "2"}),
    "pool": (POOL, "old-2", {"workerPools[0].name": "new"}),
    "planes": ({"controlPlanes": "3", "workers": "0"}, "cp-1", UPGRADE),
    "parallel": ({"workers": "4", "rollout.maxUnavailable": "2"}, "worker-1", UPGRADE),
}


@pytest.mark.parametrize("name", CHANGES)
def test_an_update_fails_no_request(new_site, name):
    settings, node, change = CHANGES[name]
    stack = new_site(f"site-{name}", settings, node)
    stack.set_all(change)

    with no_failed_request(stack):
        update = stack.up()

    assert WARNING not in update.text


def test_oxide_replace_fails_no_request(new_site):
    stack = new_site("site-rebuild", {"workers": "2"}, "worker-1")

    with no_failed_request(stack):
        process = stack.oxide("replace", "site-rebuild-worker-1", "--yes")

    assert process.returncode == 0, process.stderr
    assert "waiting for other nodes to take over" in process.stderr
