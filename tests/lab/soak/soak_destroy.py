"""Updates and partial destroys after manual deletions. test_destroy.py has the whole destroy."""

from collections.abc import Callable

import pytest
import yaml

from tests.lab.helpers.addons import ADDON_SETTINGS, enable_addons
from tests.lab.helpers.hetzner_project import purge_project
from tests.lab.helpers.manual_deletions import (
    OWN_PROVIDER,
    assert_refused,
    delete_firewall,
    new_claimed_volume,
    refresh_as_advised,
    run_advised,
)
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack
from tests.support.hetzner_steps import new_network, wait_for_actions

_BASTION = """
import pulumi_hcloud as hcloud

hcloud.Server("bastion", name="bastion", server_type="cx23", image="debian-13", location="nbg1")
"""

_PROTECTED_VOLUME = """
import pulumi_hcloud as hcloud
import pulumi_kubernetes as kubernetes

kubernetes.core.v1.Namespace("shop", opts=cluster.kubernetes_options)
hcloud.Volume("data", size=10, location="nbg1", opts=pulumi.ResourceOptions(protect=True))
"""

_DEPENDENT_ADDRESS = """
import pulumi_hcloud as hcloud

after = pulumi.ResourceOptions(depends_on=[settings])
hcloud.PrimaryIp("ingress", name="ingress", type="ipv4", location="nbg1", auto_delete=False, opts=after)
"""

_IN_CODE = {
    "overrides": """
import pulumi
import oxide_components as oxide

cluster = oxide.Cluster("cluster", oxide.load_config(overrides={"delete_volumes": True}))
""",
    "code": """
import pulumi
import oxide_components as oxide

cluster = oxide.Cluster("cluster", {
    "cluster_name": pulumi.get_stack(),
    "control_planes": 1,
    "workers": 0,
    "admin_cidrs": ["127.0.0.0/8"],
    "cilium": {"chart": "./lab/charts/cilium"},
    "talos": {"image": "os=talos"},
    "deletion_protection": False,
    "delete_volumes": True,
})
""",
}

_CLUSTER = "destroy --target **oxide:index:Cluster::cluster --target-dependents"


def test_an_update_names_the_refresh_that_creates_the_objects_again(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("mended", controlPlanes=1, workers=0)
    stack.up()
    delete_firewall(stack, "worker")
    network = stack.cloud.networks.get_by_name("mended")
    wait_for_actions(network.delete_subnet(network.subnets[-1]))

    stack.set("workers", 1)
    assert "which new servers need. Run `pulumi up --refresh`" in stack.run("preview").text
    delete_firewall(stack, "control-plane")
    stack.set("adminCidrs[1]", "127.0.0.7")
    assert "`pulumi up --refresh`, which creates it again" in stack.run("preview").text
    stack.ok("up", "--refresh", "--yes")

    for name in ("mended-cp-1", "mended-worker-1"):
        assert stack.cloud.servers.get_by_name(name).public_net.firewalls
    assert len(stack.consistent_nodes()) == 2

    delete_firewall(stack, "worker")
    stack.ok("destroy", "--refresh", "--yes", "--skip-preview")
    assert stack.cloud_objects() == {}


def test_deleting_only_the_cluster_stops_at_obstacles_before_any_deletion(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack(
        "tenant",
        controlPlanes=1,
        workers=1,
        workerPools=[{"name": "burst", "autoscale": {"max": 2}}],
        addons={"cloudController": ADDON_SETTINGS["cloudController"]},
    )
    network = new_network(stack.cloud)
    stack.set("network.id", network.id)
    program = stack.project / "__main__.py"
    program.write_text(program.read_text() + _BASTION)
    stack.up()
    bastion = stack.cloud.servers.get_by_name("bastion")
    wait_for_actions(bastion.attach_to_network(network))
    program.write_text(_BASTION)

    server = ("--target", stack.server_urn("tenant-cp-1"), "--target-dependents")
    assert "is the only control plane" in assert_refused(stack, "destroy", *server)
    for command in (_CLUSTER, "up"):
        assert "`hcloud server detach-from-network bastion" in assert_refused(
            stack, *command.split()
        )
    wait_for_actions(bastion.detach_from_network(network))
    wait_for_actions(stack.cloud.servers.get_by_name("tenant-worker-1").delete())
    network.reload()
    wait_for_actions(network.delete_subnet(network.subnets[-1]))
    refresh_as_advised(stack, "the subnet 10.0.1.0/24", command=_CLUSTER)
    stack.ok(*_CLUSTER.split(), "--yes", "--skip-preview")

    network.reload()
    assert (stack.cloud_objects(), network.subnets) == ({}, [])
    assert stack.cloud.servers.get_by_name("bastion")


def test_a_cluster_is_destroyed_part_by_part(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("sliced", controlPlanes=1, workers=1, api__loadBalancer="private")
    stack.up()
    wait_for_actions(stack.cloud.servers.get_by_name("sliced-worker-1").delete())
    delete_firewall(stack, "control-plane")

    server = ("--target", stack.server_urn("sliced-worker-1"), "--target-dependents")
    assert "no longer has the server sliced-worker-1." in assert_refused(stack, "destroy", *server)
    stack.ok("destroy", "--target", "**:WorkerPool::*", "--target-dependents", "--yes")
    refresh_as_advised(stack, "the firewall sliced-control-plane")

    balancer = stack.cloud.load_balancers.get_by_name("sliced-api")
    wait_for_actions(balancer.remove_target(balancer.targets[0]))
    wait_for_actions(balancer.delete_service(balancer.services[0]))
    stack.destroy()
    assert (stack.cloud_objects(), stack.resources()) == ({}, [])


def test_a_destroy_with_the_program_follows_its_protection_and_token(new_stack) -> None:
    stack = new_stack("obeyed", controlPlanes=1, workers=0, deletionProtection=True)
    program = stack.project / "__main__.py"
    program.write_text(program.read_text() + _PROTECTED_VOLUME)
    stack.up()
    count = len(stack.resources())

    def refusal(*options: str) -> str:
        run = stack.run("destroy", "--yes", *options)
        assert run.code != 0
        assert len(stack.resources()) == count
        return run.text

    program.write_text(program.read_text().replace("protect=True", "protect=False"))
    assert "protect" in refusal("--run-program", "--refresh")
    stack.set("deletionProtection", False)
    assert "`pulumi up`" in refusal("--run-program", "--refresh", "--skip-preview")
    stack.ok("destroy", "--preview-only", "--run-program", "--refresh")

    program.write_text(program.read_text().replace("protect=False", "protect=True"))
    assert "protect" in refusal("--run-program")
    assert "protect" in refusal("--run-program", "--skip-preview")

    program.write_text(program.read_text().replace("protect=True", "protect=False"))
    stack.up()
    revoked = stack.project / "state.json"
    revoked.write_text(stack.state(plain=True).replace(stack.lab.token, "x" * 64))
    stack.ok("stack", "import", "--file", str(revoked))
    _refresh_always(stack)
    assert "add --run-program --refresh=false" in refusal()
    stack.ok("destroy", "--yes", "--skip-preview", "--run-program", "--refresh=false")
    assert (stack.cloud_objects(), stack.resources()) == ({}, [])


@pytest.mark.parametrize("has_volume", [False, True], ids=["alone", "with-volume"])
def test_a_refreshing_destroy_keeps_the_state_if_hetzner_lists_no_cluster(
    new_stack, tmp_path, has_volume
):
    stack = new_stack("unlisted" if has_volume else "alone", controlPlanes=1, workers=0)
    if has_volume:
        program = stack.project / "__main__.py"
        program.write_text(program.read_text() + _PROTECTED_VOLUME.replace("True", "False"))
    stack.up()
    _refresh_always(stack)
    count = len(stack.resources())
    state = stack.state(plain=True)
    exported = tmp_path / "state.json"

    exported.write_text(state.replace(stack.lab.token, stack.lab.other_token))
    stack.ok("stack", "import", "--file", str(exported))
    assert "may belong to a different project" in assert_refused(stack, "destroy")
    assert len(stack.resources()) == count

    exported.write_text(state)
    stack.ok("stack", "import", "--file", str(exported))
    eventually("the Hetzner project is empty", lambda: purge_project(stack.cloud))
    refresh_as_advised(stack, "the same command with --refresh=false")
    stack.ok("destroy", "--yes", "--skip-preview", "--refresh=false")
    assert stack.resources() == []


def test_one_cluster_is_destroyed_in_a_project_that_always_refreshes(new_stack):
    stack = new_stack("targeted", controlPlanes=1, workers=0)
    stack.up()
    _refresh_always(stack)

    stack.ok(*_CLUSTER.split(), "--refresh=false", "--yes")
    assert stack.cloud_objects() == {}


def _extend_program(stack, text):
    program = stack.project / "__main__.py"
    program.write_text(program.read_text() + text)


def test_a_dead_cluster_with_an_own_provider_is_destroyed_as_documented(new_stack):
    stack = new_stack("dead", controlPlanes=1, workers=0, deletionProtection=True)
    enable_addons(stack, "cloudController", "csi")
    _extend_program(stack, OWN_PROVIDER + _DEPENDENT_ADDRESS)
    stack.up()
    volume = new_claimed_volume(stack)
    wait_for_actions(stack.cloud.servers.get_by_name("dead-cp-1").power_off())
    destroy = ("destroy", "--refresh=false")

    stack.ok("state", "unprotect", "--all", "--yes")
    stack.set("deleteVolumes", True)
    refusal = assert_refused(stack, *destroy)
    assert "no update has applied deleteVolumes" in refusal
    run_advised(stack, refusal, "up")
    stack.unset("deleteVolumes")
    refusal = assert_refused(stack, *destroy)
    assert f"would be deleted: {volume.name}" in refusal
    run_advised(stack, refusal, "up")
    stack.oxide("secrets", "--volumes")
    refusal = assert_refused(stack, *destroy)
    assert "ingress (hcloud:index/primaryIp:PrimaryIp" in refusal
    run_advised(stack, refusal, "state delete")
    stack.ok(*destroy, "--yes")

    assert (stack.cloud_objects(), stack.resources()) == ({}, [])
    stack.cloud.primary_ips.get_by_name("ingress").delete()
    stack.cloud.volumes.get_by_name(volume.name).delete()


@pytest.mark.parametrize("source", ["project", "overrides", "code", "no-file"])
def test_delete_volumes_from_any_source_destroys_a_running_cluster(new_stack, source):
    stack = new_stack(f"agreed-{source}", controlPlanes=1, workers=0)
    program = stack.project / "__main__.py"
    project = yaml.safe_load((stack.project / "Pulumi.yaml").read_text())
    if source == "project":
        project["config"]["deleteVolumes"] = {"value": True}
    elif source == "no-file":
        # A project from `oxide new` declares no default either.
        del project["config"]["deleteVolumes"]
        stack.set("deleteVolumes", True)
    else:
        program.write_text(_IN_CODE[source])
    (stack.project / "Pulumi.yaml").write_text(yaml.safe_dump(project))
    _extend_program(stack, OWN_PROVIDER)
    stack.up()
    volume = new_claimed_volume(stack)
    if source == "no-file":
        (stack.project / f"Pulumi.{stack.name}.yaml").unlink()

    stack.destroy()

    assert (stack.cloud_objects(), stack.resources()) == ({}, [])
    assert stack.cloud.volumes.get_by_name(volume.name) is None


def _refresh_always(stack):
    with (stack.project / "Pulumi.yaml").open("a") as project:
        project.write("options: {refresh: always}\n")
