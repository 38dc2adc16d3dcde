"""The steps of the run. Those that are most likely to break the cluster come last."""

from collections.abc import Mapping

from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION
from oxide_components.errors import OxideError

from .cluster import Cluster
from .settings import NAME
from .site import measured
from .stock import Stock
from .type_changes import change_types
from .workspace import YES

_NEW_VERSIONS = (f"Talos ({DEFAULT_TALOS_VERSION})", f" v{DEFAULT_KUBERNETES_VERSION} ")


def run_steps(cluster: Cluster, stock: Stock) -> None:
    settings = _choose_servers(cluster, stock)
    _create(cluster, settings)
    _scale_up(cluster)
    _upgrade(cluster, settings)
    _replace(cluster)
    _restore(cluster)
    _scale_down(cluster)
    change_types(cluster, stock)


def _choose_servers(cluster: Cluster, stock: Stock) -> dict[str, str]:
    recorder = cluster.recorder
    with recorder.step("find server types that Hetzner delivers", diagnose=False):
        layout = stock.find_layout()
        recorder.report.location = layout.location
        if refusals := stock.refusals():
            recorder.note(f"Hetzner refused {refusals}.")
        recorder.note(
            f"The control planes are {layout.control_plane_type} and the workers are "
            f"{layout.worker_type}, in {layout.location}."
        )
        return stock.offer.settings(layout)


def _create(cluster: Cluster, settings: Mapping[str, str]) -> None:
    with cluster.recorder.step("create 3 control planes and 1 worker"):
        cluster.up(settings)
        cluster.check(4)
        cluster.print_routes()
    cluster.verify("creation")
    with cluster.recorder.step("find nothing to change", ends_run=False):
        cluster.run("pulumi", "refresh", *YES)
        cluster.run("pulumi", "up", "--expect-no-changes", "--diff", *YES)
    with cluster.recorder.step("run 2 pods"):
        image = "--image=registry.k8s.io/pause:3.10"
        cluster.run("kubectl", "create", "deployment", "web", image, "--replicas=2")
        cluster.await_pods()


def _scale_up(cluster: Cluster) -> None:
    """If this fills the quota, the upgrade warns, and its image is built when a worker is lost."""
    with cluster.recorder.step("add a worker"):
        cluster.up({"workers": "2"})
        cluster.check(5)
    cluster.diagnose("scale-up")


def _upgrade(cluster: Cluster, settings: Mapping[str, str]) -> None:
    with cluster.recorder.step("label all nodes"):
        # Keep the user's patches, such as a registry mirror.
        index = sum(key.startswith("talos.patches.all[") for key in settings)
        cluster.up({f"talos.patches.all[{index}]": "machine: {nodeLabels: {acceptance: labelled}}"})
        cluster.check(5, "acceptance=labelled")
    cluster.diagnose("labelling")
    new = {"talosVersion": DEFAULT_TALOS_VERSION, "kubernetesVersion": DEFAULT_KUBERNETES_VERSION}
    changes = ", ".join(f"{key} {settings[key]} -> {new[key]}" for key in new)
    with cluster.recorder.step(f"upgrade {changes}"), measured(cluster, "upgrade"):
        cluster.up(new)
        cluster.check(5, *_NEW_VERSIONS)
    cluster.verify("upgrade")


def _replace(cluster: Cluster) -> None:
    servers = cluster.cloud.servers
    with cluster.recorder.step("lose a worker and get it back"):
        servers.get_by_name(f"{NAME}-worker-1").delete().wait_until_finished()
        cluster.up({})
        cluster.check(5, *_NEW_VERSIONS)
        cluster.await_pods()
    cluster.diagnose("the loss")
    for name in (f"{NAME}-worker-2", f"{NAME}-cp-2"):
        with cluster.recorder.step(f"rebuild {name} with oxide replace"):
            server_id = servers.get_by_name(name).id
            cluster.run("bin/oxide", "replace", name, "--yes")
            if servers.get_by_name(name).id != server_id:
                raise OxideError(f"{name} has a different server")
            cluster.await_pods()
        with cluster.recorder.step(f"find nothing to change for {name}", ends_run=False):
            cluster.run("pulumi", "up", "--refresh", "--expect-no-changes", "--diff", *YES)
    cluster.verify("replacement")


def _restore(cluster: Cluster) -> None:
    """Follow docs/restore.md, 'The control planes run, etcd is lost'."""
    with cluster.recorder.step("restore an etcd snapshot"):
        control_planes = sorted(cluster.private_addresses(f"{NAME}-cp-").values())
        cluster.run("kubectl", "create", "configmap", "marker", "--from-literal=state=saved")
        cluster.run("talosctl", "-n", control_planes[0], "etcd", "snapshot", "etcd.db")
        cluster.run("kubectl", "patch", "configmap", "marker", '-p={"data": {"state": "changed"}}')
        cluster.workspace.configure({"backup.restoreFrom": "./etcd.db"})
        cluster.run("pulumi", "preview", "--suppress-outputs")
        wipe = ("--graceful=false", "--reboot", "--system-labels-to-wipe=EPHEMERAL", "--wait=false")
        cluster.run("talosctl", "-n", ",".join(control_planes), "reset", *wipe)
        cluster.up({}, refresh=False)
        cluster.run("pulumi", "config", "rm", "--path", "backup.restoreFrom")
        state = cluster.run("kubectl", "get", "configmap", "marker", "-o=jsonpath={.data.state}")
        if state != "saved":
            raise OxideError(f"the ConfigMap marker has the state {state}, not saved")
    with cluster.recorder.step("reconnect the nodes and volumes"):
        cluster.run("bin/oxide", "reconnect", "--after-restore", "--yes")
        cluster.up({})
        rollout = ("kubectl", "-n", "kube-system", "rollout")
        cluster.run(*rollout, "status", "daemonset/cilium", "--timeout=10m")
        cluster.check(5, *_NEW_VERSIONS)
        cluster.await_pods()
    cluster.diagnose("restore")


def _scale_down(cluster: Cluster) -> None:
    with cluster.recorder.step("scale down to 1 control plane and 1 worker"):
        with measured(cluster, "scale-down"):
            cluster.up({"controlPlanes": "1", "workers": "1"})
        cluster.check(2)
        names = sorted(server.name for server in cluster.cloud.servers.get_all())
        if names != [f"{NAME}-cp-1", f"{NAME}-worker-1"]:
            raise OxideError(f"the project still has the servers {', '.join(names)}")
        cluster.await_pods()
    cluster.verify("scale-down")
