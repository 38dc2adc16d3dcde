"""`oxide diagnose` compares the volumes and load balancers in Kubernetes with those at Hetzner."""

import json
import re

import pytest
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.load_balancers import LoadBalancerService, LoadBalancerTarget
from hcloud.locations import Location
from hcloud.networks import NetworkSubnet
from hcloud.server_types import ServerType

from oxide_components.clients.kubernetes.api import ATTACHMENTS
from tests.support.hetzner_steps import talos
from tests.support.surveyed_cluster import NOT_READY

DRIVER = "csi.hetzner.cloud"
SHOP = "/api/v1/namespaces/shop"
PVS = "/api/v1/persistentvolumes"
NAME = "load-balancer.hetzner.cloud/name"
FIRST = "demo-worker-1"
SECOND = "demo-worker-2"


class Shop:
    """Adds the objects of an application to the cluster `demo`."""

    def __init__(self, demo):
        self.cloud = demo.cloud
        self.kubernetes = demo.kubernetes
        subnet = NetworkSubnet("10.0.1.0/24", "cloud", "eu-central")
        self.network = self.cloud.networks.create("demo", "10.0.0.0/16", [subnet])
        demo.record(
            "CloudCleanup", "cleanup", network_id=str(self.network.id), subnets=["10.0.1.0/24"]
        )
        secret = {
            "csi.storage.k8s.io/node-publish-secret-name": "luks",
            "csi.storage.k8s.io/node-publish-secret-namespace": "${pvc.namespace}",
        }
        for name, parameters in {"plain": {}, "encrypted": secret}.items():
            manifest = {"metadata": {"name": name}, "provisioner": DRIVER, "parameters": parameters}
            self.kubernetes.add("/apis/storage.k8s.io/v1/storageclasses", manifest)

    def volume(self, uid="old", on=None, **overrides):
        labels = {"cluster": "demo", "network": str(self.network.id), "pv-name": f"pvc-{uid}"}
        labels |= {"pvc-namespace": "shop", "pvc-name": "db", **overrides}
        labels = {key: value for key, value in labels.items() if value}
        place = {"server": self.server(on)} if on else {"location": Location(name="nbg1")}
        return self.cloud.volumes.create(20, f"pvc-{uid}", labels=labels, **place).volume

    def server(self, name):
        return self.cloud.servers.get_by_name(name)

    def foreign_server(self):
        image = talos(self.cloud)
        return self.cloud.servers.create(
            "other", ServerType("cx33"), image, location=Location("nbg1")
        ).server

    def pv(self, volume, phase="Bound", policy="Delete", driver=DRIVER):
        spec = {
            "csi": {"driver": driver, "volumeHandle": str(volume.id)},
            "claimRef": {"namespace": "shop", "name": "db"},
            "persistentVolumeReclaimPolicy": policy,
        }
        manifest = {"metadata": {"name": volume.name}, "spec": spec, "status": {"phase": phase}}
        self.kubernetes.add(PVS, manifest)

    def claim(self, uid="old", name="db", created="2999-01-01T00:00:00Z", **spec):
        metadata = {"namespace": "shop", "name": name, "uid": uid, "creationTimestamp": created}
        manifest = {"metadata": metadata, "spec": {"storageClassName": "encrypted", **spec}}
        self.kubernetes.add(f"{SHOP}/persistentvolumeclaims", manifest)

    def bound_volume(self, uid="old", on=None):
        volume = self.volume(uid, on)
        self.pv(volume)
        self.claim(uid, volumeName=volume.name)
        for namespace, name, claim in (
            ("shop", "db-0", "db"),
            ("shop", "web", "web"),
            ("blog", "db-1", "db"),
        ):
            spec = {"volumes": [{"persistentVolumeClaim": {"claimName": claim}}]}
            pod = {"metadata": {"namespace": namespace, "name": name}, "spec": spec}
            self.kubernetes.add(f"/api/v1/namespaces/{namespace}/pods", pod)
        return volume

    def attachment(self, node, attached=True, **metadata):
        spec = {"nodeName": node, "source": {"persistentVolumeName": "pvc-old"}}
        metadata["name"] = f"csi-{node}"
        self.kubernetes.add(
            ATTACHMENTS, {"metadata": metadata, "spec": spec, "status": {"attached": attached}}
        )

    def balancer(self, uid="old", **options):
        port = LoadBalancerService("tcp", 80, 30080, proxyprotocol=False)
        options = {"network": self.network, "labels": {"hcloud-ccm/service-uid": uid}, **options}
        options |= {"location": Location("nbg1"), "services": [port]}
        return self.cloud.load_balancers.create(
            uid, LoadBalancerType("lb11"), **options
        ).load_balancer

    def service(self, uid, port=80, **annotations):
        metadata = {"namespace": "shop", "name": uid, "uid": uid, "annotations": annotations}
        spec = {"type": "LoadBalancer", "ports": [{"port": port}]}
        self.kubernetes.add(f"{SHOP}/services", {"metadata": metadata, "spec": spec})


@pytest.fixture
def shop(demo):
    yield Shop(demo)
    assert demo.kubernetes.writes == []


def _only_finding(demo):
    ((subject, text),) = demo.findings().items()
    if "{" in text:
        # Only the plain output passes the filter for quoted objects.
        assert text.partition(" -> ")[2] in demo.run("diagnose")[1]
    return f"{subject}: {text}"


def _pv_specs(finding):
    return [json.loads(text)["spec"] for text in re.findall("echo '(.*?)'", finding)]


def test_matching_objects_are_reported_as_checked(demo, shop):
    shop.bound_volume(on=FIRST)
    shop.attachment(FIRST)
    shop.balancer()
    shop.service("old")

    assert demo.findings() == {}
    assert "volumes and load balancers" in " ".join(demo.run("diagnose")[1].split())


def test_status_does_not_compare(demo, shop):
    shop.volume()
    paths = []
    demo.kubernetes.before_request = lambda _, path: paths.append(path)

    assert demo.status()["findings"] == []
    assert PVS not in paths


@pytest.mark.parametrize(("holder", "attached"), [(SECOND, True), (SECOND, False), (None, True)])
def test_a_volume_that_is_not_where_its_attachment_says_is_a_problem(demo, shop, holder, attached):
    volume = shop.bound_volume(on=holder)
    shop.attachment(FIRST, attached)

    finding = _only_finding(demo)

    assert finding.startswith("PVC shop/db: problem:")
    assert (f"hcloud volume detach {volume.id}" in finding) == bool(holder)
    assert (f"kubectl delete volumeattachment csi-{FIRST} " in finding) == attached
    assert bool(demo.cloud.volumes.get_by_id(volume.id).server) == bool(holder)


def test_an_attached_volume_without_an_attachment_is_a_warning(demo, shop):
    volume = shop.bound_volume(on=SECOND)

    assert re.search(f"warning: .*`hcloud volume detach {volume.id}`", _only_finding(demo))


def test_a_volume_with_a_second_attachment_stays_attached(demo, shop):
    shop.bound_volume(on=SECOND)
    shop.attachment(FIRST)
    shop.attachment(SECOND)

    assert f"run `kubectl delete volumeattachment csi-{FIRST} --" in _only_finding(demo)


@pytest.mark.parametrize("node", ["has mounted it", "is not ready", "is not registered"])
def test_no_detach_is_advised_while_a_pod_may_write(demo, shop, node):
    volumes = [shop.bound_volume(on=SECOND), shop.volume("newer", on=SECOND)]
    shop.attachment(FIRST)
    status = demo.node(SECOND)["status"]
    if node == "has mounted it":
        status["volumesInUse"] = [f"kubernetes.io/csi/{DRIVER}^{volume.id}" for volume in volumes]
    elif node == "is not ready":
        status["conditions"] = NOT_READY
    else:
        del demo.kubernetes.objects[f"/api/v1/nodes/{SECOND}"]

    findings = demo.findings()

    for subject in ("PVC shop/db", f"volume {volumes[1].id}"):
        assert "service kubelet restart" in findings[subject]
        assert "volume detach" not in findings[subject]


def test_no_detach_is_advised_together_with_a_repair_that_moves_pods(demo, shop):
    shop.bound_volume(on=SECOND)
    shop.attachment(FIRST)
    demo.node(FIRST)["spec"]["providerID"] = "hcloud://1"

    findings = demo.findings()

    assert "kubectl delete pods" in findings[FIRST]
    assert f"-> first repair {FIRST}," in findings["PVC shop/db"]


def test_a_volume_is_taken_from_a_foreign_server_only_if_that_is_off(demo, shop):
    server = shop.foreign_server()
    shop.bound_volume(on="other")
    assert demo.findings() == {}

    shop.attachment(FIRST, attached=False)
    assert "Unmount it there" in _only_finding(demo)

    server.power_off().wait_until_finished()
    assert "-> run `hcloud volume detach" in _only_finding(demo)


@pytest.mark.parametrize("holder", [None, FIRST])
@pytest.mark.parametrize(
    "state", [{"attached": False}, {"deletionTimestamp": "2027-01-01T00:00:00Z"}]
)
def test_an_attachment_in_progress_is_silent(demo, shop, holder, state):
    shop.bound_volume(on=holder)
    shop.attachment(FIRST, **state)
    shop.attachment(SECOND, attached=False)

    assert demo.findings() == {}


def test_a_node_with_another_name_than_its_server_is_silent(demo, shop):
    server = shop.foreign_server()
    shop.bound_volume(on="other")
    shop.attachment("renamed", annotations={"csi.alpha.kubernetes.io/node-id": str(server.id)})

    assert demo.findings() == {}


def test_changes_during_the_comparison_are_silent(demo, shop):
    deleted = [shop.volume("deleted"), shop.balancer("deleted")]

    def change(_method, path):
        if path == "/api/v1/services":
            shop.bound_volume(on=FIRST)
            shop.attachment(FIRST)
            for entry in deleted:
                entry.delete()
        if path == ATTACHMENTS:
            shop.volume("late")
            shop.balancer("late")

    demo.kubernetes.before_request = change

    assert demo.findings() == {}


def test_a_volume_without_a_pvc_gets_a_command_for_each_storage_class(demo, shop):
    volume = shop.volume(on=FIRST)

    finding = _only_finding(demo)

    assert finding.startswith(f"volume {volume.id}: warning: was created for PVC shop/db")
    assert f"For plain: `hcloud volume detach {volume.id} && " in finding
    plain, encrypted = _pv_specs(finding)
    assert plain["csi"] == {"driver": DRIVER, "volumeHandle": str(volume.id), "fsType": "ext4"}
    assert encrypted["csi"]["nodePublishSecretRef"] == {"namespace": "shop", "name": "luks"}
    assert plain["claimRef"] == {"namespace": "shop", "name": "db"}
    assert plain["capacity"] == {"storage": "20Gi"}
    assert plain["persistentVolumeReclaimPolicy"] == "Retain"


def test_the_state_supplies_the_spec_of_a_lost_pvc(demo, shop):
    shop.volume()
    spec = {
        "storageClassName": "encrypted",
        "volumeMode": "Block",
        "accessModes": ["ReadWriteOncePod"],
    }
    demo.record(
        "kubernetes:core/v1:PersistentVolumeClaim", "db", metadata={"uid": "old"}, spec=spec
    )

    (pv,) = _pv_specs(_only_finding(demo))

    assert spec.items() <= pv.items()


def test_a_missing_storage_class_is_not_guessed(demo, shop):
    shop.volume()
    shop.claim("new", storageClassName="newer")

    assert "-> create its StorageClass" in _only_finding(demo)


@pytest.mark.parametrize("is_reserved", [False, True])
def test_a_pvc_with_a_new_volume_is_deleted_only_after_that_is_retained(demo, shop, is_reserved):
    volume = shop.volume()
    shop.bound_volume("new")
    if is_reserved:
        shop.pv(volume, "Available")

    finding = _only_finding(demo)

    assert re.search("patch pv pvc-new -p [^&]+Retain.* -n shop delete pvc/db pod/db-0 --", finding)
    assert bool(_pv_specs(finding)) != is_reserved


def test_a_reserved_volume_is_named_until_its_pvc_exists(demo, shop):
    shop.pv(shop.volume(), "Available")

    assert "a PV reserves it" in _only_finding(demo)


def test_a_pvc_with_a_long_name_is_found_by_its_shortened_label(demo, shop):
    shop.volume(**{"pvc-name": "x" * 62})
    shop.claim("new", name=f"data-{'x' * 62}")

    assert _pv_specs(_only_finding(demo))[0]["claimRef"]["name"] == f"data-{'x' * 62}"


def test_volumes_with_another_owner_or_purpose_are_silent(demo, shop):
    shop.volume("other-cluster", cluster="staging")
    shop.volume("namesake", network="1")
    shop.volume("unlabelled", **{"pvc-name": None})
    shop.volume("mounted", on=shop.foreign_server().name)
    shop.pv(shop.volume("retained"), "Released", "Retain")
    demo.record("hcloud:index/volume:Volume", "imported")
    demo.resources[-1]["id"] = str(shop.volume("imported").id)
    shop.volume("being-created")
    shop.claim("being-created")

    assert demo.findings() == {}


def test_a_pvc_without_a_volume_is_a_problem(demo, shop):
    shop.bound_volume().delete()

    finding = _only_finding(demo)

    assert finding.startswith("PVC shop/db: problem:")
    assert "`kubectl -n shop delete pvc/db pod/db-0 --ignore-not-found`" in finding


def test_a_pvc_that_was_recreated_after_the_snapshot_gets_its_newer_volume(demo, shop):
    shop.bound_volume().delete()
    shop.claim(created="2020-01-01T00:00:00Z", volumeName="pvc-old")
    newer = shop.volume("new")

    findings = demo.findings()

    classes = [pv["storageClassName"] for pv in _pv_specs(findings[f"volume {newer.id}"])]
    assert classes == ["plain", "encrypted"]
    assert findings["PVC shop/db"].startswith("problem:")
    assert "kubectl" not in findings["PVC shop/db"]


def test_only_one_of_several_volumes_of_a_pvc_is_reserved(demo, shop):
    wanted = shop.volume()
    empty = shop.volume("empty")
    findings = str(demo.findings())
    assert f"`hcloud volume remove-label {empty.id} pvc-name`" in findings
    assert "kubectl" not in findings

    del empty.labels["pvc-name"]
    empty.update(labels=empty.labels)

    assert _pv_specs(_only_finding(demo))[0]["csi"]["volumeHandle"] == str(wanted.id)


def test_a_generated_name_has_to_be_set_in_the_program(demo, shop):
    shop.pv(shop.volume(), "Available")
    metadata = {"uid": "old", "annotations": {"pulumi.com/autonamed": "true"}}
    demo.record("kubernetes:core/v1:PersistentVolumeClaim", "db", metadata=metadata)

    assert "set it as metadata.name" in _only_finding(demo)


def test_only_a_retained_pv_without_a_volume_needs_deleting(demo, shop):
    for uid, policy, driver in (
        ("a", "Retain", DRIVER),
        ("b", "Delete", DRIVER),
        ("c", "Retain", "nfs"),
    ):
        volume = shop.volume(uid)
        shop.pv(volume, "Released", policy, driver)
        volume.delete()

    assert "`kubectl delete pv pvc-a " in _only_finding(demo)


def test_a_project_without_the_servers_never_leads_to_a_deletion(demo, shop):
    shop.bound_volume().delete()
    for server in demo.cloud.servers.get_all():
        server.delete().wait_until_finished()

    code, text = demo.run("diagnose")

    assert code == 1
    assert "pvc/db" not in text
    assert "volumes and load balancers" in " ".join(text.partition("Not checked:")[2].split())


def test_a_failed_listing_is_unknown(demo, shop):
    shop.bound_volume()
    demo.fault(kind="error", method="GET", path="/volumes", status=404, code="not_found", count=0)

    findings = demo.findings()

    assert findings["volumes and load balancers"].startswith("unknown:")
    assert "PVC shop/db" not in findings


def test_a_load_balancer_without_a_service_is_a_warning(demo, shop):
    balancer = shop.balancer()
    metadata = {"uid": "old", "namespace": "shop", "name": "site"}
    demo.record("kubernetes:core/v1:Service", "site", metadata=metadata)

    finding = _only_finding(demo)

    assert finding.startswith(f"load balancer {balancer.id}: warning: its Service shop/site")
    assert balancer.public_net.ipv4.ip in finding
    assert f"`{NAME}: old`" in finding


def test_only_a_similar_service_is_offered_the_old_load_balancer(demo, shop):
    shop.balancer()
    newer = shop.balancer("new")
    shop.service("new")
    shop.service("mail", port=25)
    shop.service("named", **{NAME: "another"})

    assert re.findall("run `(.*?)`", _only_finding(demo)) == [
        f"kubectl -n shop annotate service new {NAME}=old && hcloud load-balancer delete {newer.id}"
    ]


def test_load_balancers_with_another_owner_are_silent(demo, shop):
    shop.balancer("other-network", network=None)
    shop.balancer("api", labels={})
    shop.balancer("other-cluster", targets=[LoadBalancerTarget("server", shop.foreign_server())])
    demo.record("hcloud:index/loadBalancer:LoadBalancer", "imported")
    demo.resources[-1] |= {
        "id": str(shop.balancer("imported").id),
        "urn": "urn:pulumi:s::p::lb::own",
    }
    shop.balancer("adopted")
    shop.service("new", **{NAME: "adopted"})

    assert demo.findings() == {}
