"""`oxide diagnose` after a first update that stopped before the Kubernetes API was ready."""

import pytest

from oxide_components.common.facts import naming
from tests.support.fakes.commands.surveyed_cluster import KUBERNETES, NAMES, SurveyedCluster
from tests.support.fakes.nodes.cluster import service_text
from tests.support.fakes.nodes.scripted_talosctl import failure, output

CP_1 = NAMES[0]


@pytest.fixture
def new(demo: SurveyedCluster) -> SurveyedCluster:
    """The servers exist, and no bootstrap is recorded."""
    demo.roster |= {
        "talosconfig": demo.outputs["talosconfig"],
        "control_planes": [
            {"name": name, "private_address": f"10.0.0.{11 + index}", "public_address": host}
            for index, (name, host) in enumerate(zip(NAMES, demo.hosts, strict=False))
        ],
    }
    demo.outputs.clear()
    for resource in demo.resources:
        if resource["type"] == "oxide:index:Node":
            resource["type"] = "oxide:index:NodeConfig"
    demo.resources.remove(demo.resource("ApiGate", "api"))
    return demo


def _stop_etcd(demo: SurveyedCluster, event: str) -> None:
    demo.machine(CP_1)["responses"] = {
        "etcd status": failure("no such file"),
        "service etcd": output(service_text(waits=event)),
    }


def _start_without_api_server(demo: SurveyedCluster, version: str) -> None:
    image = f"registry.k8s.io/kube-apiserver:v{version}"
    config = f"{{version: v1alpha1, machine: {{}}, cluster: {{apiServer: {{image: '{image}'}}}}}}"
    demo.machine(CP_1).update(containers=[], config=config)


def test_an_etcd_that_keeps_exiting_is_reported_before_the_bootstrap_is_recorded(new) -> None:
    _stop_etcd(new, "Error running Containerd(etcd), going to restart forever: exit code 2")

    assert "`talosctl -n 10.0.0.11 logs etcd`" in new.findings()[CP_1]


def test_an_etcd_without_an_image_is_reported_before_the_bootstrap_is_recorded(new) -> None:
    new.machine(CP_1)["etcd"] = "Failed to run pre stage: not found"

    assert "stopped retrying etcd" in new.findings()[CP_1]


def test_an_etcd_that_still_waits_is_no_problem_of_its_own(new) -> None:
    _stop_etcd(new, "Waiting for time sync")

    assert list(new.findings()) == ["cluster"]


@pytest.mark.parametrize(
    ("version", "restore_from", "is_advised"),
    [("1.36.99", None, True), (KUBERNETES, None, False), ("1.36.99", "./etcd.db", False)],
    ids=["corrected version", "same version", "restore"],
)
def test_a_destroy_is_advised_only_if_a_corrected_version_cannot_reach_a_new_cluster(
    new, version: str, restore_from: str | None, is_advised: bool
) -> None:
    new.record("Bootstrap", "bootstrap", restore_from=restore_from)
    _start_without_api_server(new, version)

    assert ("`pulumi destroy`" in str(new.findings())) == is_advised


@pytest.mark.parametrize("is_restore", [False, True])
def test_a_version_without_a_kubelet_image_is_reported_without_a_recorded_bootstrap(
    new, is_restore: bool
) -> None:
    new.resource("ClusterIdentity", "identity")["inputs"]["is_restore"] = is_restore
    _start_without_api_server(new, "1.36.99")
    new.machine(CP_1)["kubelet"] = "Failed to run pre stage: not found"

    assert ("`pulumi destroy`" in new.findings()[CP_1]) != is_restore


@pytest.mark.parametrize("command", ["diagnose", "status"])
def test_the_unfinished_second_cluster_of_a_stack_is_named(demo, command: str) -> None:
    demo.record("ClusterIdentity", "green", cluster_name="green")
    demo.resources[-1]["parent"] = "green"

    assert "add `--cluster green`" in demo.attempt(command)[2]
    assert demo.attempt(command, "--cluster", "demo")[2] == ""

    demo.record("ApiGate", "green", cluster_name="green")
    assert demo.attempt(command)[2] == ""


def test_no_destroy_is_advised_for_a_cluster_whose_api_has_answered(demo) -> None:
    demo.record("Bootstrap", "bootstrap")
    demo.kubernetes.unreachable |= {f"https://{host}:6443" for host in demo.hosts}
    _start_without_api_server(demo, "1.36.99")

    assert "destroy" not in str(demo.findings())


def test_nothing_counts_as_checked_that_could_not_be_asked(new) -> None:
    assert "Kubernetes API" in new.status()["not_checked"]

    new.roster["nodes"].clear()
    assert new.status()["not_checked"].keys() >= {"etcd", "versions and machine configs"}


def test_a_network_that_the_state_lacks_needs_recover(new) -> None:
    new.resources[:] = [new.resource("ClusterIdentity", "identity")]
    for server in new.cloud.servers.get_all():
        server.delete()
    assert "run `pulumi up`" in new.findings()["cluster"]

    new.cloud.networks.create("demo", "10.0.0.0/16", labels=naming.labels("demo"))

    assert "oxide recover`" in new.findings()["cluster"]
