"""The emulated node's handling of Talos settings that other tools use and Oxide does not."""

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from hcloud import Client
from hcloud.locations import Location
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer, ServerCreatePublicNetwork

from lab.instance import Lab
from tests.lab.conftest import lab, shared_lab
from tests.lab.helpers.node_lab import Cluster, eventually
from tests.support.hetzner_steps import new_network, talos, wait_for_actions

__all__ = ["lab", "shared_lab"]

VIP = "10.0.0.5"


@pytest.fixture
def manifest() -> Iterator[str]:
    """URL of a manifest that requires an authentication header."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200 if self.headers["X-Key"] == "sesame" else 403)
            self.end_headers()
            self.wfile.write(b"{apiVersion: v1, kind: ConfigMap, metadata: {name: fetched}}")

        def log_message(self, *_: object) -> None:
            """Disable logging."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_address[1]}/extra.yaml"
        server.shutdown()


def test_a_vip_extra_manifests_and_an_external_cloud_provider_take_effect(
    lab: Lab, manifest: str, tmp_path: Path
) -> None:
    cloud = Client(lab.token, api_endpoint=lab.endpoint, poll_interval=0.1)
    network = new_network(cloud, "10.0.0.0/24")
    address = cloud.primary_ips.create("ipv4", "unusual", Location("nbg1")).primary_ip
    cluster = Cluster(tmp_path, address.ip)
    cluster.control_planes = ["10.0.0.11"]
    device = {"interface": "eth1", "vip": {"ip": VIP, "hcloud": {"apiToken": lab.token}}}
    unusual = {
        "machine": {
            "kubelet": {"extraArgs": {"cloud-provider": "external"}},
            "network": {"interfaces": [device]},
        },
        "cluster": {"extraManifests": [manifest], "extraManifestHeaders": {"X-Key": "sesame"}},
    }

    def create_server(name: str, ip: str, user_data: str = "", **options: object) -> BoundServer:
        created = cloud.servers.create(
            name,
            ServerType("cx33"),
            talos(cloud),
            location=Location("nbg1"),
            user_data=user_data,
            **options,
        )
        wait_for_actions(created.action, *created.next_actions)
        wait_for_actions(created.server.attach_to_network(network, ip=ip))
        return created.server

    def aliases(server: BoundServer) -> list[str]:
        return list(cloud.servers.get_by_id(server.id).private_net[0].alias_ips)

    former = create_server("former", "10.0.0.9")
    wait_for_actions(former.change_alias_ips(network, [VIP]))
    node = create_server(
        "demo-cp-1",
        "10.0.0.11",
        cluster.config("controlplane", "demo-cp-1", unusual),
        public_net=ServerCreatePublicNetwork(ipv4=address),
    )
    eventually("bootstrap", lambda: cluster.talosctl("10.0.0.11", "bootstrap") or True)

    eventually("the address moves", lambda: aliases(node) == [VIP])
    assert aliases(former) == []
    cluster.fetch_kubeconfig()
    eventually("manifest", lambda: cluster.kubectl("get", "configmap", "fetched"))
    taints = eventually("node", lambda: cluster.nodes()["demo-cp-1"]["spec"]["taints"])
    assert "node.cloudprovider.kubernetes.io/uninitialized" in [taint["key"] for taint in taints]
    for server in (former, node):
        wait_for_actions(server.delete())
    network.delete()
