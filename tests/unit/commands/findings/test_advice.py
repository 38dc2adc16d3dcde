"""`oxide diagnose` raises no false alarm, and starts with the mildest fix that works."""

import subprocess
from datetime import UTC, datetime, timedelta

import pytest
from hcloud.server_types import ServerType

from oxide_components.clients.hetzner.api import FIREWALL
from oxide_components.commands.survey.workloads import Backups
from tests.support.fakes.commands.surveyed_cluster import NAMES, NOT_READY, SurveyedCluster

CP_1, CP_2, CP_3, WORKER_1, WORKER_2 = NAMES


def _remove(demo: SurveyedCluster, *names: str) -> None:
    for name in names:
        demo.cloud.servers.get_by_name(name).delete()
        del demo.kubernetes.objects[f"/api/v1/nodes/{name}"]
    demo.resources[:] = [
        resource for resource in demo.resources if not resource["urn"].endswith(names)
    ]
    demo.roster["nodes"] = [node for node in demo.roster["nodes"] if node["name"] not in names]


def _rescale(demo: SurveyedCluster, name: str, server_type: str, *, upgrade_disk: bool) -> None:
    server = demo.cloud.servers.get_by_name(name)
    server.power_off().wait_until_finished()
    server.change_type(
        ServerType(name=server_type), upgrade_disk=upgrade_disk
    ).wait_until_finished()
    server.power_on().wait_until_finished()


def test_stale_outputs_after_a_failed_run_cause_no_finding(demo: SurveyedCluster) -> None:
    images = demo.outputs["join"]["images"]
    demo.outputs["join"]["name"] = "demo"
    demo.record("TalosImage", "image", architecture="x86", image_id=str(images["x86"]))
    images["x86"] = "404404"
    worker = demo.outputs["nodes"][3]
    demo.resource("Server", WORKER_1)["outputs"]["ipv4Address"] = worker["publicAddress"]
    worker["publicAddress"] = "192.0.2.1"

    assert demo.findings() == {}


def test_an_image_that_a_failed_run_has_built_is_checked(demo: SurveyedCluster) -> None:
    demo.record("TalosImage", "image", architecture="x86", image_id="404404")

    assert "404404 is gone" in demo.findings()["Talos image for x86"]


def test_the_firewall_rules_that_a_failed_run_recorded_are_checked(demo: SurveyedCluster) -> None:
    demo.close_firewall()
    demo.own_address = "203.0.113.7"
    rule = {"port": "50000", "description": "Talos API for administrators"}
    demo.record(FIREWALL, "firewall", rules=[{**rule, "sourceIps": ["192.0.2.1/32"]}])

    assert "your IP address 203.0.113.7, only 192.0.2.1/32" in demo.findings()["firewall"]


def test_a_reset_is_advised_before_a_replacement_for_a_dead_worker(demo: SurveyedCluster) -> None:
    demo.node(WORKER_1)["status"]["conditions"] = NOT_READY
    demo.machine(WORKER_1)["refuses"] = True
    finding = demo.findings()[WORKER_1]

    assert finding.index(f"`hcloud server reset {WORKER_1}`") < finding.index("oxide replace")


@pytest.mark.parametrize(
    ("entry", "is_advised"),
    [("reboot_a__b_v1.14.8", True), ("finish_a__b_v1.14.8", False), ("reboot_a_b", False)],
)
def test_the_boot_menu_is_advised_only_during_a_talos_upgrade(demo, entry, is_advised):
    server = demo.cloud.servers.get_by_name(WORKER_1)
    server.update(labels={**server.labels, "oxide/change": entry})
    demo.node(WORKER_1)["status"]["conditions"] = NOT_READY
    demo.machine(WORKER_1)["refuses"] = True

    assert ("select Talos v1.14.8 in the boot menu" in demo.findings()[WORKER_1]) == is_advised


@pytest.mark.parametrize("upgrade_disk", [False, True])
def test_a_rescaled_server_can_keep_its_type(demo: SurveyedCluster, upgrade_disk: bool) -> None:
    _rescale(demo, WORKER_1, "cx43", upgrade_disk=upgrade_disk)
    finding = demo.findings()[WORKER_1]

    assert "-> to keep cx43, add it to fallbackServerTypes" in finding
    assert ("To restart the node as cx33" in finding) != upgrade_disk
    assert (f"`oxide replace {WORKER_1} --new-server`" in finding) == upgrade_disk


def test_replacing_the_only_control_plane_is_never_advised(demo: SurveyedCluster) -> None:
    _remove(demo, CP_2, CP_3)
    _rescale(demo, CP_1, "cpx32", upgrade_disk=False)
    inputs = demo.resource("Node", CP_1)["inputs"]
    inputs["fallback_types"] = ["cpx32"]
    inputs["machine_configuration"] += (
        "\n---\n{apiVersion: v1alpha1, kind: VolumeConfig, name: STATE, encryption: {provider: luks2}}"
    )
    finding = demo.findings()[CP_1]

    assert "remove cpx32 from fallbackServerTypes and run `pulumi up`" in finding
    assert "unencrypted system disk" in finding
    assert "oxide replace" not in finding


@pytest.mark.parametrize("kinds", [(), ("Roster", "Server")])
def test_a_failed_first_run_is_reported_as_an_unfinished_creation(
    demo: SurveyedCluster, kinds: tuple[str, ...]
) -> None:
    first = demo.outputs["nodes"][0]
    addresses = {
        "private_address": first["privateAddress"],
        "public_address": first["publicAddress"],
    }
    demo.roster |= {"talosconfig": demo.outputs["talosconfig"]}
    demo.roster["control_planes"] = [{"name": CP_1, **addresses}]
    demo.machine(CP_1)["etcd"] = "Waiting to join the cluster"
    for name in NAMES[bool(kinds) :]:
        demo.cloud.servers.get_by_name(name).delete()
    demo.resources[:] = [
        resource
        for resource in demo.resources
        if resource["type"].endswith(("ClusterIdentity", *kinds))
        and not resource["urn"].endswith(tuple(NAMES[1:]))
    ]
    demo.outputs.clear()
    findings = demo.findings()

    assert list(findings) == ["cluster"]
    assert findings["cluster"].startswith("problem: its creation has not finished")
    assert "-> run `pulumi up`" in findings["cluster"]
    missing = "demo-cp-2..3, demo-worker-1..2: its server has not been created yet"
    assert (missing in findings["cluster"]) == bool(kinds)
    assert demo.run("status", "--timeout=20")[1].startswith("Cluster demo: unhealthy")


def test_a_pending_kubelet_csr_is_a_problem_if_the_node_needs_a_certificate(
    demo: SurveyedCluster,
) -> None:
    def request(node: str, minutes: float, **status: str) -> None:
        created = (datetime.now(UTC) - timedelta(minutes=minutes)).isoformat()
        metadata = {"name": f"{node}-{minutes}", "creationTimestamp": created}
        spec = {"username": f"system:node:{node}", "signerName": "kubernetes.io/kubelet-serving"}
        csr = {"metadata": metadata, "spec": spec, "status": status}
        demo.kubernetes.add("/apis/certificates.k8s.io/v1/certificatesigningrequests", csr)

    request(CP_1, 30)
    request(CP_1, 20, certificate="issued")
    request(CP_2, 0)
    request(WORKER_1, 5)
    request("demo-removed-1", 5)
    assert demo.findings() == {}

    flag = "# rotate-server-certificates\n"
    demo.resource("Node", WORKER_1)["inputs"]["machine_configuration"] += flag
    (finding,) = demo.findings().values()
    assert finding.startswith(f"problem: the requests of {WORKER_1} are pending")

    inputs = demo.resource("Node", WORKER_1)["inputs"]
    inputs["machine_configuration"] = inputs["machine_configuration"].replace(
        flag, "# serverTLSBootstrap\n"
    )
    (finding,) = demo.findings().values()
    assert "talos.signedKubeletCertificates true" in finding


def test_the_advised_backup_job_gets_a_new_name_on_each_try(
    demo: SurveyedCluster, monkeypatch
) -> None:
    failed = Backups(last_success=None, is_suspended=False, failure="wrong region")
    monkeypatch.setattr("oxide_components.commands.survey.cluster.backups_of", lambda _: failed)
    command = demo.findings()["backups"].split("`")[-2]

    first, second = subprocess.check_output(["bash", "-c", f"echo {command};" * 2]).splitlines()

    assert first != second
