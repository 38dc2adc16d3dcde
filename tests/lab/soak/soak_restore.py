"""Restores of old snapshots, after which the applications must have their volumes and addresses."""

import json
import os
import re
import shutil
import signal

import pytest

from lab.api import plan_fault
from oxide_components.commands.manual import look_up
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION
from tests.lab.helpers.addons import enable_addons, objects
from tests.lab.helpers.cilium_agents import gateway_manifest
from tests.lab.helpers.documented_restore import LOST, SNAPSHOT, WIPED, command_lines, take_snapshot
from tests.lab.helpers.manual_deletions import OWN_PROVIDER, assert_refused, run_advised
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.released_state import use_checkout, use_release
from tests.lab.helpers.restore_reader import RECONNECTED, RESERVED, RESTORED, Reader
from tests.lab.helpers.stacks import PREVIOUS_TALOS
from tests.support import ROOT

ENCRYPTED = "hcloud-volumes-encrypted"
LONG_TEMPLATE = "data-of-a-monitoring-stack-with-a-rather-long-release-name"
OLD_KUBERNETES = "1.35.4"
OLD_TALOS = "v1.13.13"
CLUSTER = (ROOT / "__main__.py").read_text()

COMPOSED = """
import pulumi
import oxide_components as oxide

app = pulumi.Config("app")
cluster = oxide.ControlPlane("cp", {
    "network": oxide.Network("network", {}),
    "image": oxide.Image("image", {"snapshot": "os=talos"}),
    "firewall": oxide.Firewall("firewall", {"admin_cidrs": ["127.0.0.0/8"]}),
    "secrets": oxide.TalosSecrets("secrets", {}),
    "cluster_name": pulumi.get_stack(),
    "count": 3,
    "backup": {"restore_from": app.get("snapshot")},
    "addons": {
        "cloud_controller": {"chart": "./lab/charts/hcloud-cloud-controller-manager"},
        "csi": {"chart": "./lab/charts/hcloud-csi", "encrypted_storage_class": True},
    },
})
oxide.WorkerPool("worker", {"control_plane": cluster, "count": 2})
values = {"policyEnforcementMode": "always"} if app.get("newer") else {}
oxide.CiliumRelease("cilium", {"control_plane": cluster, "chart": "./lab/charts/cilium", "values": values})
pulumi.export("kubeconfig", cluster.kubeconfig)
pulumi.export("talosconfig", cluster.talosconfig)
"""

APPLICATIONS = """
import pulumi_kubernetes as kubernetes

app = pulumi.Config("app")
inside = cluster.kubernetes_options
api = kubernetes.core.v1.Service.get("api", "default/kubernetes", opts=inside)
pulumi.export("api", api.spec.cluster_ip)
kubernetes.helm.v4.Chart("chart", name="chart", chart="./shop", opts=inside)
kubernetes.helm.v3.Release(
    "release",
    name="release",
    namespace="default",
    chart="./shop",
    values={"added": "yes"} if app.get("newer") else {},
    description=app.get("description"),
    opts=inside.merge(pulumi.ResourceOptions(import_=app.get("import"))),
)


def database(name, storage_class):
    # Pulumi generates the name of one PVC.
    claim_name = app.get("claim") if name == "encrypted" else name
    size = app.get("size") or "10Gi"
    metadata = {"name": claim_name, "annotations": {"pulumi.com/skipAwait": "true"}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    claim["storageClassName"] = storage_class
    pvc = kubernetes.core.v1.PersistentVolumeClaim(name, metadata=metadata, spec=claim, opts=inside)
    pod = {"containers": [{"name": "box", "image": "lab/box:1"}]}
    pod["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": pvc.metadata.name}}]
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    kubernetes.apps.v1.Deployment(name, metadata={"name": name}, spec=spec, opts=inside)


database("moved", "hcloud-volumes")
if app.get("newer"):
    database("plain", "hcloud-volumes")
    database("encrypted", "hcloud-volumes-encrypted")
    annotations = {"load-balancer.hetzner.cloud/name": app.get("balancer")} if app.get("balancer") else {}
    spec = {"type": "LoadBalancer", "selector": {"app": "plain"}, "ports": [{"port": 80}]}
    kubernetes.core.v1.Service("site", metadata={"name": "site", "annotations": annotations}, spec=spec, opts=inside)
else:
    database("deleted", "hcloud-volumes")
"""

OWN_CLASS = """
own = kubernetes.storage.v1.StorageClass(
    "own",
    metadata={"name": "own"},
    provisioner="csi.hetzner.cloud",
    volume_binding_mode="WaitForFirstConsumer",
    opts=inside,
)
database("own", own.metadata.name)
"""

CHART = """
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Release.Name }} }
data: {added: {{ .Values.added | default "no" | quote }} }
---
apiVersion: v1
kind: Secret
metadata: {name: {{ .Release.Name }}, annotations: {helm.sh/hook: pre-install}}
stringData: {key: {{ randAlphaNum 16 | quote }} }
"""

RENDERED_LOCALLY = """
import pulumi_kubernetes as kubernetes

chart = kubernetes.helm.v3.LocalChartOpts(path="./shop", namespace="default")
kubernetes.helm.v3.Chart("chart", chart, opts=cluster.kubernetes_options)
"""
"""Without the API, the chart's `kubeVersion` causes an error that Oxide does not recognize."""

GITOPS_SERVICE = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "gitops"},
    "spec": {"type": "LoadBalancer", "selector": {"app": "gitops"}, "ports": [{"port": 443}]},
}


def _stateful_set(name, template="data"):
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}
    claim["storageClassName"] = ENCRYPTED
    pod = {"containers": [{"name": "box", "image": "lab/box:1"}]}
    spec = {
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": template}, "spec": claim}],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": name},
        "spec": spec,
    }


def _write_program(stack, text, template=CHART):
    (stack.project / "__main__.py").write_text(text)
    templates = stack.project / "shop" / "templates"
    templates.mkdir(parents=True, exist_ok=True)
    (templates / "objects.yaml").write_text(template)
    chart = '{apiVersion: v2, name: shop, version: 1.0.0, kubeVersion: ">=1.30.0-0"}'
    (templates.parent / "Chart.yaml").write_text(chart)


def _field(stack, name, path):
    return stack.kubectl("get", *name.split(), f"-o=jsonpath={{{path}}}")


def _named(stack, kind):
    return {entry["metadata"]["name"]: entry for entry in objects(stack, kind)}


def _volumes(stack):
    """Return each PVC's volume ID and Secret, once the volume is on its running pod's server."""
    pvs = _named(stack, "pv")
    claims = _named(stack, "pvc")
    volumes = {}
    for pod in json.loads(stack.kubectl("get", "pods", "-o=json"))["items"]:
        claim = pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"]
        source = pvs[claims[claim]["spec"]["volumeName"]]["spec"]["csi"]
        server = stack.cloud.volumes.get_by_id(source["volumeHandle"]).server
        assert (pod["status"]["phase"], pod["spec"]["nodeName"]) == (
            "Running",
            server and server.name,
        )
        volumes[claim] = (source["volumeHandle"], source.get("nodePublishSecretRef"))
    assert volumes.keys() == claims.keys()
    return volumes


def _addresses(stack):
    """Return each Service's IP address, once its load balancer targets all workers."""
    workers = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name},role=worker")
    balancers = {entry.public_net.ipv4.ip: entry for entry in stack.cloud.load_balancers.get_all()}
    addresses = {}
    for name, service in _named(stack, "services").items():
        if service["spec"]["type"] == "LoadBalancer":
            addresses[name] = service["status"]["loadBalancer"]["ingress"][0]["ip"]
            targets = balancers[addresses[name]].targets
            assert {target.server.id for target in targets} == {worker.id for worker in workers}
    return addresses


def _balancer(stack, service):
    uid = _field(stack, f"service/{service}", ".metadata.uid")
    return stack.cloud.load_balancers.get_all(label_selector=f"hcloud-ccm/service-uid={uid}")[0]


def _exchange_balancer(reader, original):
    """The reader finds the new one by its address. Until then, the controller's actions lock it."""
    stack = reader.stack
    eventually("a new address", lambda: _field(stack, "service/gitops", "..ingress[*].ip"))
    reader.exchange_balancer("gitops", _balancer(stack, "gitops"), original)


def _applications(stack):
    return eventually("the applications run", lambda: (_volumes(stack), _addresses(stack)), 300)


def _move_volume(stack):
    node = _field(stack, "pods -l app=moved", "..nodeName")
    stack.kubectl("cordon", node)
    stack.kubectl("delete", "pods", "-l", "app=moved")
    _applications(stack)
    stack.kubectl("uncordon", node)


def _deploy_newer(stack):
    stack.set_all({"app:newer": True, "cilium.values.policyEnforcementMode": "always"})
    stack.up()
    for name, pv in _named(stack, "pv").items():
        if pv["spec"]["claimRef"]["name"] == "deleted":
            stack.kubectl(
                "patch", "pv", name, '-p={"spec":{"persistentVolumeReclaimPolicy":"Delete"}}'
            )
    eventually(
        "the deleted PVC's volume is gone", lambda: "deleted" not in stack.kubectl("get", "pv")
    )


def _assert_recovered(reader, applications):
    stack = reader.stack
    assert _applications(stack) == applications
    # An exchange keeps the empty volume.
    assert [entry for entry in reader.findings() if entry["subject"] != "unused volumes"] == []
    assert stack.ok("preview", "--expect-no-changes")
    assert stack.ok("preview", "--refresh", "--expect-no-changes")
    stack.discard()


def _assert_newer_values(stack):
    assert (
        _field(stack, "-n kube-system configmap/cilium-config", ".data.enable-policy") == "always"
    )
    assert _field(stack, "configmap/release", ".data.added") == "yes"


@pytest.mark.parametrize(
    ("name", "heading"), [("wiped-drill", WIPED), ("lost-drill", LOST)], ids=["wiped", "lost"]
)
def test_the_applications_come_back_from_an_old_snapshot(new_stack, name, heading):
    is_composed = heading == LOST
    stack = new_stack(name, controlPlanes=1, workers=2)
    reader = Reader(stack, has_settings_in_code=is_composed)
    enable_addons(stack, "cloudController", "csi")
    _write_program(stack, (COMPOSED if is_composed else CLUSTER) + APPLICATIONS)
    stack.up()
    take_snapshot(stack)

    first_node = _field(stack, "pods -l app=moved", "..nodeName")
    (other_node,) = {server.name for server in reader.servers("worker")} - {first_node}
    reader.run(f"bin/oxide replace {first_node if is_composed else other_node} --new-server --yes")
    if not is_composed:
        _move_volume(stack)
    _deploy_newer(stack)
    stack.apply(_stateful_set("gitops", LONG_TEMPLATE), _stateful_set("manual"), GITOPS_SERVICE)
    applications = _applications(stack)
    balancer = _balancer(stack, "gitops")
    assert [len(part) for part in applications] == [5, 2]
    assert reader.findings() == []

    reader.select_snapshot()
    reader.erase_etcd(heading)
    update = reader.attempt(command_lines(heading)[-1]).stdout
    if RESTORED not in update:
        assert "unreachable" in update
        assert RESTORED in reader.run("bin/oxide recover --yes")
    reader.remove_setting()
    # A GitOps controller does not wait for the reader.
    stack.apply(_stateful_set("gitops", LONG_TEMPLATE), GITOPS_SERVICE)
    eventually(
        "an empty volume",
        lambda: _field(stack, f"pvc/{LONG_TEMPLATE}-gitops-0", ".spec.volumeName"),
    )
    volume_count = len(stack.cloud.volumes.get_all())
    stack.kubectl("delete", "deployment", "deleted")
    reader.follow_list(reader.reconnect())
    _exchange_balancer(reader, balancer)
    reader.refresh()
    stack.apply(_stateful_set("manual"))

    _assert_newer_values(stack)
    _assert_recovered(reader, applications)
    assert len(stack.cloud.volumes.get_all()) == volume_count


def test_a_premature_refresh_stops_until_the_volumes_are_reconnected(new_stack):
    stack = new_stack("hasty-drill", controlPlanes=1, workers=1)
    reader = Reader(stack)
    enable_addons(stack, "cloudController", "csi")
    stack.up()
    take_snapshot(stack)
    # Without a chart, the lookup alone fails the preview.
    _write_program(stack, CLUSTER + re.sub(".*v4.Chart.*", "", APPLICATIONS))
    stack.set("app:claim", "encrypted")
    _deploy_newer(stack)
    applications = _applications(stack)
    balancer = _balancer(stack, "site").name

    reader.select_snapshot()
    reader.erase_etcd(WIPED)
    assert RESTORED in reader.run("bin/oxide recover --yes")
    reader.remove_setting()
    assert "`bin/oxide reconnect --after-restore`" in reader.run("bin/oxide recover --yes")
    for command in (
        "pulumi up --refresh",
        "pulumi up --refresh --target '**:PersistentVolumeClaim::plain'",
        "pulumi up --refresh --skip-preview --target '**:Service::site'",
        "pulumi up --refresh --skip-preview",
        "pulumi up --skip-preview",
        "pulumi up --skip-preview --target '**:PersistentVolumeClaim::plain'",
    ):
        refused = reader.attempt(command)
        assert refused.returncode != 0
        assert "`bin/oxide reconnect --after-restore`" in refused.stdout
    assert _named(stack, "pvc") == {}
    assert "site" not in _named(stack, "services")
    # The stopped refreshes have dropped the PVCs from the state. Only the Service is left to do.
    report = reader.reconnect("bin/oxide reconnect --after-restore --yes")
    assert report.count("reserving it with the PV") == len(applications[0])
    stack.set("app:balancer", balancer)
    reader.refresh()
    assert _applications(stack) == applications
    stack.set("app:size", "20Gi")
    reader.run("pulumi up")

    assert _field(stack, "pvc/plain", ".spec.resources.requests.storage") == "20Gi"
    _assert_recovered(reader, applications)


def test_a_new_stack_rolls_back_kubernetes_and_keeps_the_applications(new_stack):
    settings = {"controlPlanes": 1, "workers": 2, "kubernetesVersion": OLD_KUBERNETES}
    old = new_stack("upgraded-drill", deleteVolumes=True, **settings)
    enable_addons(old, "cloudController", "csi")
    _write_program(old, CLUSTER + APPLICATIONS)
    old.up()
    old.set("kubernetesVersion", DEFAULT_KUBERNETES_VERSION)
    old.up()
    (snapshot,) = old.project.glob("*/upgraded-drill-*.db")
    _move_volume(old)
    _deploy_newer(old)
    applications = _applications(old)
    key = _field(old, "secret/release", ".data.key")
    balancer = _balancer(old, "site").name

    stack = new_stack("reverted-drill", cilium__values__policyEnforcementMode="always", **settings)
    reader = Reader(stack)
    enable_addons(stack, "cloudController", "csi")
    shutil.copy(snapshot, stack.project / SNAPSHOT)
    (stack.project / "secrets.yaml").write_text(old.oxide("secrets").stdout)
    secrets, up, access, unset, *_ = command_lines("Restoring into a new stack")
    reader.run(secrets)
    reader.select_snapshot()
    refused = reader.attempt("pulumi up --skip-preview").stdout
    assert reader.servers("control-plane") == []
    advised = re.findall(r"hcloud server shutdown (\d+)", refused)
    for server in old.cloud.servers.get_all(label_selector=f"cluster={old.name}"):
        assert str(server.id) in advised
        server.shutdown().wait_until_finished()
    reader.run(f"{up}\n{access}\n{unset}")
    reader.remove_setting()
    assert f"has the labels of cluster {old.name}" in str(reader.findings())
    stack.kubectl("delete", "deployment", "deleted")
    reader.follow_list(reader.reconnect(plain_claims=["default/plain"]))
    _write_program(stack, CLUSTER + APPLICATIONS)
    stack.set_all({"app:newer": True, "app:balancer": balancer, "app:import": "default/release"})
    stack.set("app:claim", next(name for name in applications[0] if "encrypted" in name))
    reader.run(
        command_lines("Adopting existing objects", "troubleshooting")[0].split(" --target")[0]
    )
    stack.unset("app:import")
    reader.refresh()
    old.destroy()

    assert _field(stack, "secret/release", ".data.key") == key
    assert set(_field(stack, "nodes", "..kubeletVersion").split()) == {f"v{OLD_KUBERNETES}"}
    _assert_newer_values(stack)
    _assert_recovered(reader, applications)


@pytest.mark.parametrize(
    ("name", "heading"), [("wiped-any", WIPED), ("lost-any", LOST)], ids=["wiped", "lost"]
)
def test_any_program_restores_a_snapshot_that_is_older_than_the_addons(new_stack, name, heading):
    stack = new_stack(name, controlPlanes=1, workers=1)
    reader = Reader(stack)
    _write_program(stack, CLUSTER + RENDERED_LOCALLY, CHART.partition("---")[0])
    stack.up()
    take_snapshot(stack)
    uid = _field(stack, "configmap/chart", ".metadata.uid")
    enable_addons(stack, "cloudController", "csi")
    manifest = str(gateway_manifest(stack.project))
    stack.set_all({"cilium.gatewayApi": True, "cilium.gatewayApiManifest": manifest})
    stack.up()
    stack.apply(_stateful_set("manual"), GITOPS_SERVICE)
    applications = _applications(stack)
    balancer = _balancer(stack, "gitops")

    reader.select_snapshot()
    reader.erase_etcd(heading)
    program = stack.project / "__main__.py"
    program.write_text(CLUSTER)
    (update,) = command_lines("If your program stops the restore")
    output = reader.attempt(update).stdout
    assert RESTORED in output
    assert "to delete" not in output
    program.write_text(CLUSTER + RENDERED_LOCALLY)
    reader.remove_setting()
    command = re.search("create its StorageClass, then run `(.*?)`", reader.reconnect())[1]
    reader.run(re.search("`(pulumi up .*)`", look_up("restore#a-volume-has-lost-its-pvc"))[1])
    reader.follow_list(reader.reconnect(command))
    stack.apply(GITOPS_SERVICE)
    _exchange_balancer(reader, balancer)
    assert RESERVED in str(reader.findings())
    reader.refresh()
    stack.apply(_stateful_set("manual"))

    assert _field(stack, "configmap/chart", ".metadata.uid") == uid
    assert "httproutes" in stack.kubectl("get", "crds")
    _assert_recovered(reader, applications)


def test_the_destroy_of_the_old_stack_leaves_the_restored_objects(new_stack):
    old = new_stack("left-drill", controlPlanes=1, workers=0)
    old.up()
    file = old.project / "current.secret"
    file.write_text(old.outputs()["kubeconfig"])
    _write_program(old, CLUSTER + OWN_PROVIDER.replace("cluster.kubeconfig", repr(str(file))))
    old.up()
    take_snapshot(old)
    stack = new_stack("heir-drill", controlPlanes=1, workers=0, backup__restoreFrom=SNAPSHOT)
    stack.set_all({"backup.secretsFile": "./secrets.yaml"})
    shutil.copy(old.project / SNAPSHOT, stack.project / SNAPSHOT)
    (stack.project / "secrets.yaml").write_text(old.oxide("secrets").stdout)
    old.cloud.servers.get_by_name("left-drill-cp-1").power_off().wait_until_finished()
    stack.up()
    file.write_text(stack.outputs()["kubeconfig"])

    run_advised(old, assert_refused(old, "destroy"), "state delete")
    old.destroy()

    assert stack.kubectl("get", "configmap", "settings")
    stack.discard()


def _restore(reader):
    reader.select_snapshot()
    reader.erase_etcd(WIPED)
    assert RESTORED in reader.run("pulumi up")
    reader.remove_setting()


def test_a_volume_comes_back_although_the_snapshot_lacks_its_class(new_stack):
    stack = new_stack("class-drill", controlPlanes=1, workers=1)
    reader = Reader(stack)
    enable_addons(stack, "cloudController", "csi")
    stack.up()
    take_snapshot(stack)
    database = APPLICATIONS.partition('database("moved"')[0]
    _write_program(stack, CLUSTER + re.sub(r"(?s)api = .*?\n\n\n", "", database) + OWN_CLASS)
    stack.up()
    volumes = _applications(stack)

    _restore(reader)
    command = re.search("create its StorageClass, then run `(.*?)`", reader.reconnect())[1]
    row = re.search("Your own StorageClass.*", look_up("restore#a-volume-has-lost-its-pvc"))[0]
    reader.run(re.search("`(pulumi up .*?)`", row)[1])
    assert _named(stack, "pvc") == {}
    reader.reconnect(command)
    reader.refresh()

    _assert_recovered(reader, volumes)


def _rebooted(stack, after):
    return [event.node for event in of_stack(stack, "reboot-begin", after=after)]


def _assert_nothing_to_reconnect(reader):
    start = last_order(reader.stack.lab)
    assert reader.run("bin/oxide reconnect --yes").startswith(RECONNECTED)
    assert _rebooted(reader.stack, start) == []
    eventually("diagnose is silent", lambda: reader.findings() == [])


def test_a_restore_that_rebooted_no_worker_is_finished_once_and_for_all(new_stack):
    stack = new_stack("inherited-drill", controlPlanes=3, workers=3, talosVersion=OLD_TALOS)
    stack.set("rollout.nodeTimeout", 60)
    first, second, third = (f"{stack.name}-worker-{number}" for number in (1, 2, 3))
    reader = Reader(stack)
    use_release(stack.project, "0.13.0")
    stack.up()
    assert len(stack.ready_nodes()) == 6
    take_snapshot(stack)
    _restore(reader)
    assert RECONNECTED in reader.reconnect()
    reader.refresh()

    use_checkout(stack.project)
    assert [finding["subject"] for finding in reader.findings()] == [first, second, third]
    start = last_order(stack.lab)
    killed = stack.spawn(["bin/oxide", "reconnect", "--after-restore", "--yes"])
    eventually("the first reboot", lambda: _rebooted(stack, start))
    os.killpg(killed.pid, signal.SIGKILL)
    killed.communicate()
    plan_fault(stack.lab, {"kind": "reboot_never_returns", "server": second, "count": 1})
    report = reader.reconnect()
    assert _rebooted(stack, start) == [first, second]
    reader.run(re.search(r"`(hcloud server reset \d+)`", report)[1])
    assert RECONNECTED in reader.reconnect()
    assert _rebooted(stack, start) == [first, second, third]
    _assert_nothing_to_reconnect(reader)

    stack.set_all({"workers": 4, "talosVersion": PREVIOUS_TALOS})
    stack.up()
    _assert_nothing_to_reconnect(reader)
    reader.run(f"bin/oxide replace {stack.name}-cp-1 --new-server --yes")
    _assert_nothing_to_reconnect(reader)
    stack.discard()
