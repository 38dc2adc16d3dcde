"""
The lab's Hetzner controllers treat nodes, volumes and load balancers as the official ones do.

The tests build on each other.
"""

import json
from collections.abc import Callable
from typing import Any

import pytest

from lab import api
from tests.lab.helpers.addons import deploy_web, enable_addons
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack

WORKER = "clouds-worker-1"
LOCATION = "csi.hetzner.cloud/location"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("clouds", controlPlanes="1", workers="1", deleteVolumes="true")
    enable_addons(stack, "cloudController", "csi")
    stack.up()
    return stack


def _pod(stack: Stack, name: str) -> dict[str, Any]:
    pod: dict[str, Any] = json.loads(stack.kubectl("get", "pod", name, "-o", "json"))
    return pod


def _is_running(stack: Stack, name: str) -> bool:
    return bool(_pod(stack, name)["status"]["phase"] == "Running")


def test_nodes_have_topology_labels_and_a_csi_node_id(stack: Stack) -> None:
    def located() -> bool:
        return all(LOCATION in node["metadata"]["labels"] for node in stack.nodes().values())

    eventually("the storage driver has registered", located)
    for name, node in stack.nodes().items():
        labels = node["metadata"]["labels"]
        server = stack.cloud.servers.get_by_name(name)
        assert server is not None
        assert labels[LOCATION] == labels["topology.kubernetes.io/region"] == server.location.name
        assert labels["topology.kubernetes.io/zone"].startswith(f"{server.location.name}-dc")
        (driver,) = json.loads(stack.kubectl("get", "csinode", name, "-o", "json"))["spec"][
            "drivers"
        ]
        assert driver["nodeID"] == str(server.id)


def test_a_pod_runs_only_where_its_volume_is(stack: Stack) -> None:
    deploy_web(stack, balancer=False)
    eventually("it runs", lambda: _is_running(stack, "web"))
    location = stack.nodes()[WORKER]["metadata"]["labels"][LOCATION]

    stack.kubectl("delete", "pod", "web", "--grace-period=1")
    stack.kubectl("label", "node", WORKER, f"{LOCATION}=elsewhere", "--overwrite")
    stack.kubectl("apply", "-f", str(stack.project / "web.yaml"))
    eventually("it is refused", lambda: "node affinity" in json.dumps(_pod(stack, "web")["status"]))
    stack.kubectl("label", "node", WORKER, f"{LOCATION}={location}", "--overwrite")
    eventually("it runs again", lambda: _is_running(stack, "web"))


def test_a_volume_that_cannot_be_attached_keeps_no_other_waiting(stack: Stack) -> None:
    (volume,) = stack.cloud.volumes.get_all()
    stack.kubectl("delete", "pod", "web", "--grace-period=1")
    eventually("it is detached", lambda: not stack.cloud.volumes.get_by_id(volume.id).server)
    refused = {"method": "POST", "path": f"/volumes/{volume.id}/actions/attach", "status": 422}
    api.plan_fault(stack.lab, {"kind": "error", "code": "service_error", "count": 0, **refused})

    manifest = stack.project / "web.yaml"
    stack.kubectl("apply", "-f", str(manifest))
    other = stack.project / "other.yaml"
    other.write_text(manifest.read_text().replace(" data", " logs").replace(" web", " other"))
    stack.kubectl("apply", "-f", str(other))
    eventually("the other one runs", lambda: _is_running(stack, "other"))
    assert not _is_running(stack, "web")

    api.clear_faults(stack.lab)
    eventually("so does the first", lambda: _is_running(stack, "web"))


def test_annotations_of_a_service_choose_its_load_balancer(stack: Stack) -> None:
    deploy_web(stack, volume=False)
    annotations = {
        "algorithm-type": "least_connections",
        "uses-proxyprotocol": "true",
        "health-check-interval": "7s",
        "ipv4-rdns": "web.example.com",
        "hostname": "web.example.com",
    }
    pairs = [f"load-balancer.hetzner.cloud/{key}={value}" for key, value in annotations.items()]
    stack.kubectl("annotate", "service", "web", *pairs)

    def status() -> Any:
        service = json.loads(stack.kubectl("get", "service", "web", "-o", "json"))
        return service["status"]["loadBalancer"]["ingress"]

    eventually("it goes by its name", lambda: status() == [{"hostname": "web.example.com"}])
    (balancer,) = stack.cloud.load_balancers.get_all()
    (port,) = balancer.services
    assert balancer.algorithm.type == "least_connections"
    assert balancer.public_net.ipv4.dns_ptr == "web.example.com"
    assert (port.proxyprotocol, port.health_check.interval) == (True, 7)
