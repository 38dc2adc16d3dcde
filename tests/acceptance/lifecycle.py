"""The steps of the run."""

from functools import partial
from itertools import pairwise

from hcloud import Client

from oxide_components.common.facts.naming import api_load_balancer_name
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION
from oxide_components.common.process.progress import comes_true
from tests.acceptance.report import Report, Stage

from .cluster import YES, Cluster
from .settings import NAME, OTHER_TYPES
from .steps import recorded_step


def _verify(cluster: Cluster, cloud: Client, report: Report, name: str) -> None:
    """Add a stage to the report. A failed check does not end the run, which can show more."""
    with recorded_step(report, f"verify after {name}"):
        verified = cluster.verify()
        servers = cloud.servers.get_all(label_selector=f"cluster={NAME}")
        names = {one.id: one.name for one in servers}

        def targets() -> dict[str, str]:
            balancer = cloud.load_balancers.get_by_name(api_load_balancer_name(NAME))
            return {
                names[one.server.id]: "/".join(port.status for port in one.health_status)
                for one in balancer.targets
            }

        comes_true(lambda: set(targets().values()) == {"healthy"}, 60, interval=5)
        types = {one.name: one.server_type.name for one in servers}
        report.stages.append(
            Stage(name=name, verified=verified, server_types=types, api_targets=targets())
        )
    print(f"  checks: {verified['result']}", flush=True)


def live(cluster: Cluster, cloud: Client, settings: dict[str, str], report: Report) -> None:
    step, verify = partial(recorded_step, report), partial(_verify, cluster, cloud, report)
    rolled_out = ("kubectl", "rollout", "status", "deployment/web", "--timeout=5m")
    with step("create 3 control planes and 1 worker"):
        cluster.run("pulumi", "stack", "init", NAME, "--no-select")
        # Pass the token through stdin, because all local users can read command arguments.
        token = 'printf %s "$HCLOUD_TOKEN" | pulumi config set --secret hcloud:token'
        cluster.run("sh", "-c", token)
        cluster.up(settings, 4)
    cluster.print_routes()
    verify("creation")
    with step("find nothing to change"):
        cluster.run("pulumi", "refresh", *YES)
        cluster.run("pulumi", "up", "--expect-no-changes", *YES)
    with step("run 2 pods"):
        image = "--image=registry.k8s.io/pause:3.10"
        cluster.run("kubectl", "create", "deployment", "web", image, "--replicas=2")
        cluster.run(*rolled_out)
    with step("label all nodes"):
        label = {"talos.patches.all[0]": "machine: {nodeLabels: {acceptance: labelled}}"}
        cluster.up(label, 4, "acceptance=labelled")
    new = {"talosVersion": DEFAULT_TALOS_VERSION, "kubernetesVersion": DEFAULT_KUBERNETES_VERSION}
    shown = (f"Talos ({DEFAULT_TALOS_VERSION})", f" v{DEFAULT_KUBERNETES_VERSION} ")
    with step("upgrade " + ", ".join(f"{key} {settings[key]} -> {new[key]}" for key in new)):
        cluster.up(new, 4, *shown)
    verify("upgrade")
    with step("add a worker"):
        cluster.up({"workers": "2"}, 5, *shown)
    with step("lose a worker and get it back"):
        cloud.servers.get_by_name(f"{NAME}-worker-1").delete().wait_until_finished()
        cluster.up({"workers": "2"}, 5, *shown)
        cluster.run(*rolled_out)
    for name in (f"{NAME}-worker-2", f"{NAME}-cp-2"):
        with step(f"rebuild {name} with oxide replace"):
            before = cloud.servers.get_by_name(name).id
            cluster.run("bin/oxide", "replace", name, "--yes")
            if cloud.servers.get_by_name(name).id != before:
                raise RuntimeError(f"{name} has a different server")
            cluster.run("pulumi", "up", "--refresh", "--expect-no-changes", *YES)
            cluster.run(*rolled_out)
    verify("replacement")
    for old, new_type in pairwise([settings["workerServerType"], *OTHER_TYPES]):
        with step(f"change the workers' type {old} -> {new_type}"):
            cluster.up({"workerServerType": new_type}, 5, *shown)
            workers = cloud.servers.get_all(label_selector="pool=worker")
            if (types := {one.server_type.name for one in workers}) != {new_type}:
                raise RuntimeError(f"the workers have the types {', '.join(sorted(types))}")
            cluster.run(*rolled_out)
        verify(f"change to {new_type}")
