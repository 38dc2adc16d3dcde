"""An application with volumes and load balancers, for `SurveyedCluster`."""

from hcloud.load_balancer_types import LoadBalancerType
from hcloud.load_balancers import LoadBalancerService
from hcloud.locations import Location
from hcloud.networks import NetworkSubnet
from hcloud.server_types import ServerType

from tests.support.fakes.kubernetes.stored_objects import ATTACHMENTS
from tests.support.hetzner_steps import talos

DRIVER = "csi.hetzner.cloud"
SHOP = "/api/v1/namespaces/shop"
CLAIMS = f"{SHOP}/persistentvolumeclaims"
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
        created = self.cloud.servers.create(
            "other", ServerType("cx33"), image, location=Location("nbg1")
        )
        for action in (created.action, *created.next_actions):
            action.wait_until_finished()
        return created.server

    def pv(self, volume, phase="Bound", policy="Delete", driver=DRIVER, claim="db"):
        uid = {} if phase == "Available" else {"uid": volume.name.removeprefix("pvc-")}
        spec = {
            "csi": {"driver": driver, "volumeHandle": str(volume.id)},
            "claimRef": {"namespace": "shop", "name": claim, **uid},
            "persistentVolumeReclaimPolicy": policy,
            "storageClassName": "encrypted",
        }
        manifest = {"metadata": {"name": volume.name}, "spec": spec, "status": {"phase": phase}}
        self.kubernetes.add(PVS, manifest)

    def claim(self, uid="old", name="db", created="2999-01-01T00:00:00Z", **spec):
        metadata = {"namespace": "shop", "name": name, "uid": uid, "creationTimestamp": created}
        manifest = {"metadata": metadata, "spec": {"storageClassName": "encrypted", **spec}}
        self.kubernetes.add(CLAIMS, manifest)

    def bound_volume(self, uid="old", on=None):
        volume = self.volume(uid, on)
        self.pv(volume)
        self.claim(uid, volumeName=volume.name)
        for namespace, name, claim in (
            ("shop", "db-0", "db"),
            ("shop", "web", "web"),
            ("blog", "db-1", "db"),
        ):
            self.pod(name, claim, FIRST, namespace)
        return volume

    def pod(self, name, claim, node, namespace="shop"):
        owners = [{"kind": "StatefulSet", "controller": True}]
        metadata = {"namespace": namespace, "name": name, "ownerReferences": owners}
        spec = {"nodeName": node, "volumes": [{"persistentVolumeClaim": {"claimName": claim}}]}
        pod = {"metadata": metadata, "spec": spec}
        self.kubernetes.add(f"/api/v1/namespaces/{namespace}/pods", pod)
        return pod

    def stateful_set(self, name, template, storage_class="encrypted"):
        claim = {"metadata": {"name": template}, "spec": {"storageClassName": storage_class}}
        metadata = {"namespace": "shop", "name": name}
        manifest = {"metadata": metadata, "spec": {"volumeClaimTemplates": [claim]}}
        self.kubernetes.add("/apis/apps/v1/namespaces/shop/statefulsets", manifest)

    def holder_of(self, volume):
        server = self.cloud.volumes.get_by_id(volume.id).server
        return server and server.name

    def attachment(self, node, attached=True, pv="pvc-old", **metadata):
        spec = {"nodeName": node, "source": {"persistentVolumeName": pv}}
        metadata.setdefault("name", f"csi-{node}")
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

    def served_service(self, uid, created="2026-01-01T00:00:00Z", **annotations):
        """Add a Service to which the cloud controller has given an address."""
        self.service(uid, **annotations)
        service = self.kubernetes.objects[f"{SHOP}/services/{uid}"]
        finalizers = ["service.kubernetes.io/load-balancer-cleanup"]
        service["metadata"] |= {"finalizers": finalizers, "creationTimestamp": created}
        service["status"] = {"loadBalancer": {"ingress": [{"ip": "192.0.2.80"}]}}
        return service

    def warning(self, uid, reason, message):
        event = {"type": "Warning", "reason": reason, "message": message}
        metadata = {"namespace": "shop", "name": f"{uid}.{reason}"}
        self.kubernetes.add(
            f"{SHOP}/events", {"metadata": metadata, "involvedObject": {"uid": uid}, **event}
        )
