"""`oxide status` and `diagnose` in a stack that has only a `WorkerPool` with `join`."""

import pytest

from tests.support.fakes.commands.surveyed_cluster import NAMES, NOT_READY, TALOS, SurveyedCluster

WORKERS = NAMES[3:]


@pytest.fixture
def pool(demo: SurveyedCluster) -> SurveyedCluster:
    """The program exports nothing, and another stack has the control planes."""
    demo.roster |= {
        "nodes": demo.roster["nodes"][3:],
        "talosconfig": demo.outputs["talosconfig"],
        "control_planes": [
            {"name": name, "private_address": f"10.0.0.{11 + index}", "public_address": host}
            for index, (name, host) in enumerate(zip(NAMES, demo.hosts, strict=False))
        ],
    }
    own = (*WORKERS, "roster")
    demo.resources[:] = [entry for entry in demo.resources if entry["urn"].endswith(own)]
    for name in WORKERS:
        demo.resource("Node", name)["inputs"]["talos_version"] = TALOS
    demo.record("ReplacedWorkers", "replaced-workers", kubeconfig=demo.outputs["kubeconfig"])
    demo.outputs.clear()
    return demo


def test_a_pool_is_healthy_until_one_of_its_nodes_fails(pool):
    assert pool.status()["health"] == "healthy"
    assert pool.findings() == {}

    pool.node(WORKERS[0])["status"]["conditions"] = NOT_READY

    assert list(pool.findings()) == [WORKERS[0]]


def test_a_pool_whose_first_update_has_stopped_is_unfinished(pool):
    pool.resources.remove(pool.resource("ReplacedWorkers", "replaced-workers"))

    assert "its creation has not finished" in pool.findings()["cluster"]


def test_a_pool_without_servers_needs_no_restore(pool):
    group = pool.cloud.placement_groups.create("demo-worker", "spread").placement_group
    pool.record("hcloud:index/placementGroup:PlacementGroup", "group")
    pool.resources[-1]["id"] = str(group.id)
    for name in WORKERS:
        pool.cloud.servers.get_by_name(name).delete().wait_until_finished()

    findings = pool.findings()

    assert list(findings) == WORKERS
    assert "run `pulumi up --refresh`" in findings[WORKERS[0]]
