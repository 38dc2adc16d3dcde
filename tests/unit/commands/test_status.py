"""`oxide status`, and how `diagnose` and `plan --refresh` use the same survey."""

import json
import re
from datetime import date
from typing import Any
from unittest.mock import patch

import pytest
import yaml
from hcloud.firewalls import FirewallRule

from oxide_components.clients.hetzner.api import FIREWALL, LOAD_BALANCER
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.hetzner.stock import ServerTypesProps
from oxide_components.commands.survey.workloads import backups_of
from oxide_components.common.facts.firewall_rules import FOR_CURRENT
from oxide_components.common.facts.naming import NODE_GROUP_LABEL
from oxide_components.common.facts.versions import (
    DEFAULT_TALOS_VERSION,
    TALOS_ENDS,
    TALOS_PLANNED_END,
    TALOS_RELEASES,
)
from oxide_components.components.assembly import resource_args
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.certificates import date_in, kubeconfig, talosconfig
from tests.support.fakes.commands.surveyed_cluster import (
    NAMES,
    NOT_READY,
    SECRETS,
    SurveyedCluster,
    set_date,
)
from tests.support.fakes.kubernetes.stored_objects import APPS
from tests.support.fakes.nodes.controller_log import KUBELET, TYPO, attempt
from tests.support.hetzner_steps import new_server
from tests.support.stack_values import raw

CP_1, CP_2, CP_3, WORKER_1, WORKER_2 = NAMES
NO_IMAGE = "Failed to run pre stage: no image"
NO_CONFIG = "ext-tailscale   Waiting   ?   1m2s ago   Waiting for extension service config"


def _row(text: str, name: str) -> str:
    return next(" ".join(line.split()[1:]) for line in text.splitlines() if line.startswith(name))


def test_status_diagnose_and_plan_succeed_on_a_healthy_cluster(demo: SurveyedCluster) -> None:
    code, text = demo.run("status", "--timeout=20")

    assert code == 0, text
    assert text.startswith("Cluster demo: healthy\n")
    assert _row(text, CP_1) == "cx33 nbg1 v1.14.8 v1.36.8 Ready healthy none"
    assert _row(text, WORKER_2) == "cx33 nbg1 v1.14.8 v1.36.8 Ready - none"
    assert _row(text, "cilium") == "DaemonSet v1.20.5 2/2"
    assert f"kubeconfig until {date_in(300)}, talosconfig until {date_in(300)}, CAs until" in text
    assert "44.95 EUR at list prices without VAT (servers 42.45, IPv4 addresses 2.50)" in text
    assert demo.talos_calls.count("get machineconfig v1alpha1 -o json") == 1
    code, text = demo.run("diagnose")
    assert (code, text.partition(", ")[0]) == (0, "No problems found.\n\nChecked: stack state")
    assert demo.run("plan", "--refresh", "--detailed-exitcode") == (0, "Nodes: no changes\n\n")


def test_status_shows_outdated_and_removed_nodes_after_a_failed_run(demo: SurveyedCluster) -> None:
    demo.identity["talos_version"] = "v1.14.9"
    demo.add_node("demo-old-1")
    demo.roster["nodes"].pop()
    for name in (CP_1, CP_2, CP_3):
        demo.machine(name)["version"] = "v1.14.9"
    demo.resource("Node", WORKER_1)["initErrors"] = ["the installer\nis not found " + "x" * 200]
    code, text = demo.run("status", "--timeout=20")

    assert code == 1
    assert _row(text, WORKER_1) == "cx33 nbg1 v1.14.8 v1.36.8 Ready - Talos"
    assert _row(text, "demo-old-1").endswith("(removed)")
    words = " ".join(text.split())
    assert "demo-worker-1..2: has Talos v1.14.8 instead of v1.14.9" in words
    assert "demo-old-1: was removed from the settings, but its server still exists" in words
    assert f"- last update: failed at {WORKER_1}: the installer is not found" in text
    assert max(map(len, text.splitlines())) <= 120


def test_a_disk_that_predates_its_encryption_gets_a_warning(demo: SurveyedCluster) -> None:
    volume = (
        "{apiVersion: v1alpha1, kind: VolumeConfig, name: STATE, encryption: {provider: luks2}}"
    )
    inputs = demo.resource("Node", WORKER_1)["inputs"]
    inputs["machine_configuration"] = f"{demo.machine(WORKER_1)['config']}\n---\n{volume}\n"

    assert demo.findings() == {
        WORKER_1: "warning: has an unencrypted system disk, unlike its settings -> run "
        f"`oxide replace {WORKER_1}`, which erases the disk\n"
    }


@pytest.mark.parametrize("is_enabled", [True, False])
def test_only_the_setting_leads_to_advice_to_decrypt(
    demo: SurveyedCluster, is_enabled: bool
) -> None:
    config = ClusterConfig.parse(raw({"talos.diskEncryption": is_enabled}))
    demo.record(
        "ConfigCheck", "check", cluster_name="demo", node_profiles=resource_args.profiles(config)
    )
    demo.machine(WORKER_1)["config"] += (
        "\n---\n{apiVersion: v1alpha1, kind: VolumeConfig, name: STATE, encryption: {provider: luks2}}"
    )

    finding = demo.findings()[WORKER_1]

    assert ("remove the patch" in finding) == is_enabled
    assert ("oxide replace" in finding) != is_enabled


def _keep_booting(demo: SurveyedCluster, name: str, service: str) -> None:
    rows = [
        "NODE   SERVICE   STATE   HEALTH   LAST CHANGE   LAST EVENT",
        "10.0.0.14   apid   Running   OK   1m2s ago   Health check successful",
        "10.0.0.14   dashboard   Running   ?   1m2s ago   Process started",
        "10.0.0.14   ext-once   Finished   ?   1m2s ago   Service finished successfully",
        f"10.0.0.14   {service}",
    ]
    demo.machine(name).update(stage="booting", services=rows)


def test_a_ready_node_that_has_not_finished_booting_is_a_problem(demo: SurveyedCluster) -> None:
    secret = SECRETS["cluster"]["secret"]
    _keep_booting(demo, WORKER_1, NO_CONFIG)
    _keep_booting(demo, WORKER_2, f"ext-agent   Failed   ?   2s ago   Cannot use {secret}")
    _keep_booting(demo, CP_2, "trustd   Running   Fail   2s ago   Health check failed")
    demo.machine(CP_3)["stage"] = "shutting down"
    findings = demo.findings()

    assert findings[WORKER_1] == (
        "problem: Talos has not finished booting: ext-tailscale (Waiting: Waiting for extension "
        "service config) -> add an ExtensionServiceConfig named tailscale to this node's "
        "talos.patches, or remove the extension from talos.extensions\n"
    )
    assert "ext-agent (Failed: Cannot use [secret]) -> look at" in findings[WORKER_2]
    assert findings[CP_2].endswith("check failed) -> look at `talosctl -n 10.0.0.12 service`\n")
    assert 'is in the stage "shutting down"' in findings[CP_3]
    assert [node["name"] for node in demo.status()["nodes"] if node["is_healthy"]] == [CP_1]


def test_a_booting_node_of_another_stack_is_reported_if_a_peer_is_down(
    demo: SurveyedCluster,
) -> None:
    for index in (1, 2, 3):
        name = f"demo-batch-{index}"
        address = f"10.0.1.2{index}"
        demo.add_server(name)
        demo.talos[address] = {**demo.machine(WORKER_1), "name": name}
        addresses = [{"type": "InternalIP", "address": address}]
        status = {**demo.node(WORKER_1)["status"], "addresses": addresses}
        demo.kubernetes.add("/api/v1/nodes", {"metadata": {"name": name}, "status": status})
    demo.machine("demo-batch-1")["refuses"] = True
    _keep_booting(demo, "demo-batch-2", NO_CONFIG)
    findings = demo.findings()

    assert list(findings) == ["demo-batch-2"]
    assert "has not finished booting: ext-tailscale" in findings["demo-batch-2"]


def _with_volume(demo: SurveyedCluster, name: str, **spec: str) -> None:
    """Give a node the user volume `data`, beside a system volume that is never ready."""
    document = "---\n{apiVersion: v1alpha1, kind: UserVolumeConfig, name: data}\n"
    machine = demo.machine(name)
    labels = {"talos.dev/user-volume": ""}
    machine["config"] += document
    demo.resource("Node", name)["inputs"]["machine_configuration"] = machine["config"]
    machine["volumes"] = [
        {"metadata": {"id": "IMAGECACHE"}, "spec": {"phase": "missing"}},
        {"metadata": {"id": "u-data", "labels": labels}, "spec": spec},
    ]


def test_user_volumes_cost_one_call_and_only_if_there_are_any(demo: SurveyedCluster) -> None:
    call = "get volumestatus -o json"
    assert demo.status()["health"] == "healthy"
    assert call not in demo.talos_calls

    for name in (WORKER_1, WORKER_2):
        _with_volume(demo, name, phase="ready")
    assert demo.status()["health"] == "healthy"
    assert demo.talos_calls.count(call) == 1


def test_a_user_volume_that_is_not_ready_is_a_problem(demo: SurveyedCluster) -> None:
    no_disk = "no disks matched selector for volume"
    formatted = "no disks matched for volume (1 matched selector): 1 have wrong format"
    _with_volume(demo, CP_1, phase="waiting")
    _with_volume(demo, WORKER_1, phase="failed", errorMessage=no_disk)
    _with_volume(demo, WORKER_2, phase="failed", errorMessage=formatted)
    findings = demo.findings()
    problem = "problem: the user volume data is not ready"

    assert findings[CP_1].startswith(f"{problem}: its phase is waiting -> look at `talosctl -n 10.")
    assert findings[WORKER_1].startswith(f"{problem}: {no_disk} -> attach its Hetzner volume")
    assert findings[WORKER_2].startswith(f"{problem}: {formatted} -> Talos needs a disk without a")


def test_a_node_whose_volumes_are_unreadable_is_not_healthy(demo: SurveyedCluster) -> None:
    _with_volume(demo, WORKER_1)

    assert demo.status()["health"] == "unknown"


def test_manual_drift_is_a_problem_and_a_paused_upgrade_is_a_warning(demo: SurveyedCluster) -> None:
    demo.machine(CP_1)["config"] += "debug: true\n"
    demo.machine(CP_2)["config"] = demo.machine(CP_2)["config"].replace(
        SECRETS["cluster"]["secret"], "x"
    )
    demo.node(CP_3)["status"]["nodeInfo"]["kubeletVersion"] = "v1.35.1"
    demo.resource("Node", WORKER_1)["inputs"]["server_type"] = "cx43"
    demo.resource("Node", WORKER_2)["inputs"]["held"] = "rollout.pause"
    demo.machine(WORKER_2)["version"] = "v1.14.6"
    findings = demo.findings("--stack", "prod")

    fix = "run `pulumi up --stack prod --refresh`"
    assert findings[CP_1] == f"problem: has a different machine config (debug) -> {fix}\n"
    assert "different secrets than the stack's state: cluster.secret" in findings[CP_2]
    assert "--refresh" not in findings[CP_2]
    assert "Kubernetes v1.35.1 instead of v1.36.8" in findings[CP_3]
    assert "server type cx33 instead of cx43" in findings[WORKER_1]
    assert findings[WORKER_2].startswith(
        "warning: has Talos v1.14.6 instead of v1.14.8, because of rollout.pause"
    )


@pytest.mark.parametrize(
    ("version", "names", "advice"),
    [
        ("1.37.1", (CP_1, CP_2, CP_3), "cannot be downgraded"),
        ("1.37.1", (CP_1,), "cannot be downgraded"),
        ("1.36.9", (CP_1, CP_2, CP_3), "To downgrade to 1.36.8"),
    ],
)
def test_kubernetes_that_was_upgraded_by_hand_needs_the_setting(demo, version, names, advice):
    for name in (CP_1, CP_2, CP_3):
        tag = f"v{version}" if name in names else "v1.36.8"
        demo.node(name)["status"]["nodeInfo"]["kubeletVersion"] = tag
        config = yaml.safe_load(demo.machine(name)["config"])
        config["cluster"]["apiServer"] = {"image": f"registry.k8s.io/kube-apiserver:{tag}"}
        demo.machine(name)["config"] = yaml.safe_dump(config)
    finding = demo.findings()[CP_1]

    assert f"`pulumi config set kubernetesVersion {version}`, then" in finding
    assert advice in finding


@pytest.mark.parametrize(
    ("running", "is_chosen", "advice"),
    [
        ("v1.14.9", True, "To downgrade to v1.14.8, run only the last command"),
        ("v1.14.7", True, "-> run `pulumi up --refresh`"),
        ("v1.14.9", False, "set talosVersion to v1.14.8 instead"),
        ("v1.16.0", True, f"replace {WORKER_1}`, which erases the disk"),
    ],
)
def test_talos_that_was_changed_by_hand_gets_advice_that_the_preview_accepts(
    demo, running, is_chosen, advice
):
    demo.machine(WORKER_1)["version"] = running
    demo.resource("Node", WORKER_1)["inputs"]["is_chosen"] = is_chosen

    assert advice in demo.findings()[WORKER_1]


def test_a_deleted_daemon_set_and_a_killed_run_are_both_reported(demo: SurveyedCluster) -> None:
    del demo.kubernetes.objects[f"{APPS}/daemonsets/cilium"]
    demo.pending.append({"resource": demo.resource("Node", CP_2)})
    findings = demo.findings()

    assert (
        "is missing from the Helm release cilium -> run `pulumi up --refresh`"
        in findings["DaemonSet cilium"]
    )
    assert f"is changing {CP_2}, or was killed" in findings["last update"]


def test_an_enabled_add_on_that_helm_has_rejected_is_a_problem(demo: SurveyedCluster) -> None:
    demo.resource("ReleaseDrift", "drift")["inputs"]["releases"] = ["cilium", "metrics-server"]
    demo.resource("ApiGate", "api")["inputs"]["addons"] = ["cloudController"]

    findings = demo.findings()

    assert [*findings] == [
        "Helm release hcloud-cloud-controller-manager",
        "Helm release metrics-server",
    ]
    assert all(text.startswith("problem: is enabled in the settings") for text in findings.values())


def test_a_node_with_the_provider_id_of_another_server_is_a_problem(demo: SurveyedCluster) -> None:
    server_id = demo.cloud.servers.get_by_name(WORKER_1).id
    for name in (WORKER_1, WORKER_2):
        demo.node(name)["spec"]["providerID"] = f"hcloud://{server_id}"

    ((subject, finding),) = demo.findings().items()

    assert subject == WORKER_2
    assert finding.startswith("problem: its Node has the provider ID of an earlier server")


@pytest.mark.parametrize("status", ["pending-upgrade", "failed"])
def test_a_release_that_is_not_deployed_is_a_problem(demo: SurveyedCluster, status: str) -> None:
    demo.kubernetes.add_revision("cilium", 2, status)
    demo.kubernetes.add_revision("not-of-this-stack", 1, status)

    ((subject, finding),) = demo.findings().items()
    assert subject == "Helm release cilium"
    assert finding.startswith("problem: its revision 2 ")
    assert "`pulumi up --refresh`" in finding


@pytest.mark.parametrize("balancer", [(), ("192.0.2.9",)])
def test_status_behind_a_closed_firewall_reports_unknown_without_hanging(
    demo: SurveyedCluster, balancer: tuple[str, ...]
) -> None:
    """Hetzner drops the packets. A load balancer still forwards requests to the Kubernetes API."""
    demo.outputs["kubeconfig"] = kubeconfig(300, *balancer, *demo.hosts)
    demo.close_firewall("hangs")
    demo.own_address = "198.51.100.9"
    with patch.object(Talosctl, "run", autospec=True, side_effect=Talosctl.run) as run:
        code, text = demo.run("status", "--json", "--timeout=1")
    status = json.loads(text)

    assert max(call.kwargs["timeout"] for call in run.call_args_list) <= 1
    assert (code, status["health"]) == (1, "unknown")
    assert {(node["drift"], node["is_etcd_healthy"]) for node in status["nodes"]} == {(None, None)}
    (finding,) = (finding for finding in status["findings"] if finding["subject"] != "Hetzner")
    assert finding["problem"] == "does not allow your IP address 198.51.100.9, only 203.0.113.7/32"


def test_the_fix_for_a_closed_firewall_depends_on_its_rules(demo: SurveyedCluster) -> None:
    demo.close_firewall()
    demo.own_address = "198.51.100.9"
    rule = {"port": "50000", "sourceIps": ["203.0.113.7/32"], "description": f"Talos{FOR_CURRENT}"}
    rule |= {"direction": "in", "protocol": "tcp"}
    demo.record(FIREWALL, "firewall", rules=[rule])["name"] = "demo-control-plane"
    assert demo.findings()["firewall"].endswith(
        "instead, run `pulumi up --target '**Firewall**'`\n"
    )

    demo.cloud.firewalls.create("demo-control-plane", labels={"cluster": "demo"})
    finding = demo.findings()["firewall"]
    assert (
        "no longer allows 203.0.113.7/32 to reach the Talos API -> run `pulumi up --refresh"
        in finding
    )


def test_a_plan_reports_unknown_drift_for_an_unreachable_node(demo: SurveyedCluster) -> None:
    demo.machine(WORKER_1)["refuses"] = True
    # A program need not export its cluster.
    demo.outputs.clear()
    code, text = demo.run("plan", "--refresh", "--detailed-exitcode")

    assert (code, text.splitlines()[0]) == (1, "Nodes: drift unknown")
    assert f"no answer from {WORKER_1}\n" in text
    status = demo.status()
    assert status["health"] == "unknown"
    assert [node["drift"] for node in status["nodes"]] == [{}, {}, {}, None, {}]


def test_expired_credentials_are_the_only_finding(demo: SurveyedCluster) -> None:
    demo.outputs["talosconfig"] = talosconfig(3)
    assert demo.findings()["credentials"].startswith(
        f"warning: talosconfig will expire on {date_in(3)}"
    )

    demo.outputs |= {"talosconfig": talosconfig(-1), "kubeconfig": kubeconfig(-1, *demo.hosts)}
    demo.close_firewall()
    (finding,) = demo.findings().values()
    assert finding.startswith(
        f"problem: kubeconfig and talosconfig expired on {date_in(-1)} -> run `pulumi up`"
    )


@pytest.mark.parametrize(
    ("talos", "kubernetes", "fix"),
    [
        (
            "v1.13.9",
            "1.36.8",
            "`pulumi config set talosVersion v1.14.9` and `pulumi up`",
        ),
        ("v1.13.0", "1.36.8", "`pulumi config set talosVersion v1.13.14`, then `pulumi"),
        ("v1.13.14", "1.31.9", "kubernetesVersion 1.32.13`, then"),
    ],
)
def test_an_unsupported_talos_gets_a_warning_and_a_possible_upgrade(
    demo: SurveyedCluster, talos: str, kubernetes: str, fix: str
) -> None:
    demo.identity |= {"talos_version": talos, "kubernetes_version": kubernetes}
    if kubernetes == "1.31.9":
        demo.identity["cilium_version"] = "1.18.17"
    for name in NAMES:
        demo.machine(name)["version"] = talos
        demo.node(name)["status"]["nodeInfo"]["kubeletVersion"] = f"v{kubernetes}"
    status = demo.status()
    finding = status["findings"][-1]

    assert status["health"] == "healthy"
    assert status["talos_support"] == {"version": "1.13", "ends": "2026-09-03"}
    assert finding["problem"] == "Talos 1.13 reached the end of its community support on 3 Sep 2026"
    assert fix in finding["next_step"]


def test_the_newest_talos_gets_a_warning_when_its_successor_is_overdue(
    demo: SurveyedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    demo.identity["talos_version"] = DEFAULT_TALOS_VERSION
    for name in NAMES:
        demo.machine(name)["version"] = DEFAULT_TALOS_VERSION
    set_date(monkeypatch, date(2027, 3, 26))
    text = demo.run("status", "--timeout=20")[1]
    assert "Kubernetes 1.36 until 2027-06-28, Talos 1.15 until its next minor release\n" in text
    assert "warning" not in text

    set_date(monkeypatch, date(2027, 7, 20))
    assert "Talos 1.15 has" not in str(demo.status()["findings"])

    set_date(monkeypatch, date(2027, 7, 21))
    finding = demo.status()["findings"][-1]
    assert "1.16, which was expected in Apr 2027" in finding["problem"]
    warning = finding["next_step"]
    assert "untestedVersions' true`, then " in warning
    assert "`pulumi config set talosVersion v1.16.0`" in warning


def test_the_release_of_talos_1_15_has_ended_the_support_of_1_14(
    demo: SurveyedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_date(monkeypatch, date(2026, 12, 23))

    warning = demo.findings()["support"]

    assert demo.status()["talos_support"] == {"version": "1.14", "ends": "2026-12-23"}
    assert "Talos 1.14 reached the end of its community support on 23 Dec 2026" in warning
    assert f"`pulumi config set talosVersion {DEFAULT_TALOS_VERSION}`" in warning
    assert "untestedVersions" not in warning


def test_every_known_talos_version_has_an_end_of_support() -> None:
    assert [*TALOS_ENDS, TALOS_PLANNED_END[0]] == sorted(TALOS_RELEASES)


def test_the_stock_list_changes_only_the_wording(demo: SurveyedCluster) -> None:
    demo.add_node("demo-web-1", "cpx32", fallback_types=["cpx32"])
    findings = demo.findings()
    assert list(findings) == ["demo-web-1"]
    assert (
        "cx33 (8.49 EUR a month instead of 35.49) is listed as available" in findings["demo-web-1"]
    )

    demo.fault(kind="listed_unavailable", server_type="cx*,cax*")
    findings = demo.findings()
    assert list(findings) == ["demo-web-1"]
    assert "is listed as unavailable, but orders often succeed" in findings["demo-web-1"]


def test_a_retired_type_is_reported_with_its_successor(demo: SurveyedCluster) -> None:
    demo.add_node("demo-web-1", "cpx32", fallback_types=["cpx32"])
    demo.resource("Node", "demo-web-1")["inputs"]["server_type"] = "cx32"

    finding = demo.findings()["server type cx32"]

    assert "in nbg1 since 2025-12-31 (pool web); new servers get cpx32 (35.49 EUR" in finding


@pytest.mark.parametrize(
    ("types", "expected"),
    [
        (["cx42"], "problem: .*cannot grow.* -> set the pool's serverType to cx43 "),
        (["cx42", "cpx42"], "warning: .*2025-12-31 -> set the pool's serverType to cx43 "),
        (["cx41", "cpx42"], "problem: .*for all pools -> set the pool's serverType"),
        (["cx43", "cx41"], "problem: .*for all pools -> remove cx41 from"),
    ],
)
def test_an_autoscaled_pool_that_cannot_grow_is_a_problem(
    demo: SurveyedCluster, types: list[str], expected: str
) -> None:
    option, *others = (f"0:2:{name}:nbg1:demo-burst" for name in types)
    demo.record("AutoscaledPool", "burst", pool="burst", option=option, fallback_options=others)

    assert re.match(expected, demo.findings()["pool burst"])


def test_the_support_warning_covers_an_installed_csi_driver(
    demo: SurveyedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_date(monkeypatch, date(2027, 11, 1))
    assert "addons.csi.version" not in demo.findings()["support"]

    demo.record("kubernetes:helm.sh/v3:Release", "csi", version="2.24.3")["name"] = "hcloud-csi"

    assert "Set addons.csi.version to the newest" in demo.findings()["support"]


def test_a_trial_server_of_a_killed_run_is_reported(demo: SurveyedCluster) -> None:
    props = ServerTypesProps(cluster_name="demo", pool="worker", server_type="cx33")
    server = new_server(demo.cloud, "trial-demo-worker-1", labels=props.trial_labels)

    (finding,) = demo.findings().values()

    assert f"`hcloud server delete {server.id}`" in finding


@pytest.mark.parametrize(("lost", "subjects"), [([CP_1], [CP_1]), ([CP_1, CP_3], ["etcd"])])
def test_recreating_a_control_plane_is_advised_only_with_an_etcd_quorum(
    demo: SurveyedCluster, lost: list[str], subjects: list[str]
) -> None:
    for name in lost:
        server = demo.cloud.servers.get_by_name(name)
        demo.kubernetes.unreachable.add(f"https://{server.public_net.ipv4.ip}:6443")
        demo.machine(name)["refuses"] = True
        server.delete()
    findings = demo.findings()

    assert list(findings) == subjects
    assert ("`oxide recover`" in findings[subjects[0]]) == (len(lost) == 1)


def test_drift_of_servers_ip_addresses_and_images_is_reported(demo: SurveyedCluster) -> None:
    demo.cloud.servers.get_by_name(WORKER_1).power_off()
    for node in (demo.outputs["nodes"][1], demo.outputs["nodes"][4]):
        node["publicAddress"] = "192.0.2.1"
    demo.outputs["join"]["images"]["arm"] = "404404"
    demo.add_server("demo-worker-3")
    demo.add_server("demo-batch-1")
    demo.add_server("demo-auto-1", config="old", **{NODE_GROUP_LABEL: "g"})
    demo.record("AutoscaledPool", "auto", pool="auto", config="new", option="0:2:cx33:nbg1:g")
    demo.roster["nodes"].append({"name": "demo-worker-4", "role": "worker", "pool": "worker"})
    findings = demo.findings()

    assert (
        f"its server is off -> start it: `hcloud server poweron {WORKER_1}`" in findings[WORKER_1]
    )
    assert "instead of 192.0.2.1 -> run `oxide recover`" in findings[CP_2]
    assert "instead of 192.0.2.1 -> run `pulumi up --refresh`" in findings[WORKER_2]
    assert "404404 is gone" in findings["Talos image for arm"]
    assert "its server is not in the stack's state" in findings["demo-worker-3"]
    assert "has not been created yet" in findings["demo-worker-4"]
    assert "outdated config" in findings["demo-auto-1"]
    # A pool of another stack.
    assert "demo-batch-1" not in findings


def test_the_token_of_another_project_is_the_only_finding(demo: SurveyedCluster) -> None:
    for server in demo.cloud.servers.get_all():
        server.delete()
    demo.add_server(CP_1)

    assert list(demo.findings()) == ["Hetzner"]
    assert demo.status()["nodes"][0]["server"] is None


def test_each_node_or_service_that_is_down_is_reported(demo: SurveyedCluster) -> None:
    demo.machine(CP_1)["etcd"] = NO_IMAGE
    demo.kubernetes.unreachable.add(f"https://{demo.hosts[1]}:6443")
    demo.outputs["kubeconfig"] = kubeconfig(300, "api.example.com", *demo.hosts)
    demo.kubernetes.unreachable.add("https://api.example.com:6443")
    demo.node(CP_3)["spec"]["unschedulable"] = True
    demo.node(WORKER_1)["status"]["conditions"] = NOT_READY
    demo.machine(WORKER_1)["kubelet"] = NO_IMAGE
    del demo.kubernetes.objects[f"/api/v1/nodes/{WORKER_2}"]
    findings = demo.findings()

    assert (
        f"Talos has stopped retrying etcd: {NO_IMAGE} -> run `talosctl -n 10.0.0.11 reboot`"
        in findings[CP_1]
    )
    assert f"the Kubernetes API does not answer at {demo.hosts[1]}" in findings[CP_2]
    assert "check its DNS record" in findings["api.example.com"]
    assert f"`kubectl uncordon {CP_3}`" in findings[CP_3]
    assert "`talosctl -n 10.0.0.14 service kubelet start`" in findings[WORKER_1]
    deletion = f"kubectl delete pods -A --wait=false --field-selector spec.nodeName={WORKER_2}"
    assert f"`{deletion} && talosctl -n 10.0.0.15 service kubelet restart`" in findings[WORKER_2]


def test_a_blocking_pdb_is_a_problem_unless_healthy_and_operator_owned(
    demo: SurveyedCluster,
) -> None:
    cnpg = {"labels": {"cnpg.io/cluster": "pg"}}
    owned = {"ownerReferences": [{"kind": "Kafka"}]}
    budgets = {"pg": (cnpg, 1), "kafka": (owned, 1), "sick": (cnpg, 0), "own": ({}, 1)}
    for name, (metadata, healthy) in budgets.items():
        status = {"expectedPods": 1, "currentHealthy": healthy, "desiredHealthy": 1}
        budget = {"metadata": {"name": name, "namespace": "db", **metadata}, "status": status}
        demo.kubernetes.add("/apis/policy/v1/poddisruptionbudgets", budget)

    severities = [text.partition(":")[0] for text in demo.findings().values()]
    assert severities == ["warning", "warning", "problem", "problem"]


def test_an_unmet_wait_for_condition_is_reported(demo: SurveyedCluster) -> None:
    agents = {"resource": "daemonsets.apps", "namespace": "kube-system"}
    demo.roster["wait_for"] = [
        {**agents, "json_path": ".status.numberReady", "value": value} for value in "23"
    ]
    demo.kubernetes.objects["/apis"] = {
        "groups": [
            {
                "name": "apps",
                "preferredVersion": {"groupVersion": "apps/v1"},
                "versions": [{"groupVersion": "apps/v1"}],
            }
        ]
    }

    ((subject, finding),) = demo.findings().items()
    assert subject == "rollout.waitFor[1]"
    assert "is not 3: cilium has 2" in finding


def test_a_suspended_backup_is_named_with_the_last_good_one(demo: SurveyedCluster) -> None:
    status = {"lastSuccessfulTime": f"{date_in(-5)}T00:00:00Z"}
    metadata = {"name": "etcd-backup", "labels": {"app.kubernetes.io/name": "etcd-backup"}}
    schedule = {"metadata": metadata, "spec": {"suspend": True}, "status": status}
    demo.kubernetes.add("/apis/batch/v1/namespaces/kube-system/cronjobs", schedule)
    _, text = demo.run("status", "--timeout=20")

    assert f"Last backup:  {date_in(-5)} 00:00 UTC, " in text
    assert "- backups: the CronJob is suspended" in text


class _Backups(KubernetesApi):
    """A cluster with backup jobs, and the last job's pod."""

    def __init__(self, *statuses: dict[str, Any], message: str = "") -> None:
        jobs = [
            {
                "metadata": {"name": f"job-{index}", "creationTimestamp": f"2026-11-2{index}"},
                "status": status,
            }
            for index, status in enumerate(statuses)
        ]
        owner = {"ownerReferences": [{"name": f"job-{len(statuses) - 1}"}]}
        state = {"terminated": {"exitCode": 1, "message": message}}
        self.objects = {
            "cronjobs": [{"spec": {}, "status": {"lastSuccessfulTime": "2026"}}],
            "jobs": jobs,
            "pods": [{"metadata": owner, "status": {"containerStatuses": [{"state": state}]}}],
        }

    def items(self, path: str) -> list[dict[str, Any]]:
        return self.objects[path.partition("?")[0].rpartition("/")[2]]


@pytest.mark.parametrize(
    ("cluster", "reason"),
    [
        (_Backups(), None),
        (_Backups({"failed": 2}, {"succeeded": 1, "failed": 1}), None),
        (_Backups({"failed": 2}, {"active": 1}), None),
        (_Backups({"succeeded": 1}, {"failed": 1}, message="uploads\nno bucket\n"), "no bucket"),
        (_Backups({"conditions": [{"message": "was too long active"}]}), "was too long active"),
        (_Backups({"failed": 1}), "the cause is unknown"),
    ],
)
def test_the_failure_reason_of_a_backup_comes_from_the_last_job(
    cluster: Any, reason: str | None
) -> None:
    backups = backups_of(cluster)

    assert backups is not None
    assert (backups.failure or None) == reason


def test_an_orphaned_backup_pod_is_ignored() -> None:
    """`kubectl delete job --cascade=orphan` leaves one."""
    cluster: Any = _Backups({"failed": 1}, message="no bucket")
    cluster.objects["pods"].append({"metadata": {}, "status": {}})

    backups = backups_of(cluster)
    assert backups is not None
    assert backups.failure == "no bucket"


def test_a_firewall_rule_from_the_console_is_a_warning(demo: SurveyedCluster) -> None:
    https_rule = {"direction": "in", "protocol": "tcp", "port": "443"}
    demo.record(FIREWALL, "firewall", rules=[{**https_rule, "sourceIps": ["::/0"]}])["name"] = (
        "demo-worker"
    )
    rules = [FirewallRule(**https_rule, source_ips=["::/0"])]
    labels = {"cluster": "demo", "role": "worker"}
    firewall = demo.cloud.firewalls.create("demo-worker", rules, labels).firewall
    assert demo.findings() == {}

    firewall.set_rules([*rules, FirewallRule("in", "tcp", ["0.0.0.0/0"], "8883")])

    (finding,) = demo.status()["findings"]
    assert (finding["subject"], finding["severity"]) == ("firewall demo-worker", "warning")
    assert finding["problem"].startswith(
        "the rule for tcp 8883 from 0.0.0.0/0 was added at Hetzner"
    )
    assert 'sourceCidrs: ["0.0.0.0/0"], role: worker} to firewall.rules' in finding["next_step"]


def test_a_config_that_talos_cannot_apply_is_reported_for_its_node(demo: SurveyedCluster) -> None:
    sysctl = attempt("runtime.KernelParamSpecController", "no such file", address="10.0.0.12")
    demo.machine(CP_1)["controller_log"] = attempt(KUBELET, TYPO)
    demo.machine(CP_2)["controller_log"] = sysctl
    demo.machine(CP_3)["controller_log"] = attempt(
        KUBELET, "passing", back_off="480ms", address="10.0.0.13"
    )

    findings = demo.findings()

    assert findings.keys() == {CP_1, CP_2}
    assert re.match(f"problem: Talos cannot apply the kubelet's config.*{TYPO}", findings[CP_1])
    assert findings[CP_2].startswith("warning: Talos cannot apply a kernel parameter")


def test_a_worker_that_never_booted_gets_no_talosctl_command(demo: SurveyedCluster) -> None:
    del demo.kubernetes.objects[f"/api/v1/nodes/{WORKER_1}"]
    assert "service kubelet restart" in demo.findings()[WORKER_1]

    demo.machine(WORKER_1)["refuses"] = True
    finding = demo.findings()[WORKER_1]
    assert "hcloud server reset" in finding
    assert "talosctl" not in finding


def test_an_api_server_without_a_container_is_reported(demo: SurveyedCluster) -> None:
    demo.kubernetes.unreachable |= {f"https://{host}:6443" for host in demo.hosts}
    demo.machine(CP_1)["containers"] = []

    assert "kube-apiserver has no container" in demo.findings()[CP_1]


def test_a_deleted_api_load_balancer_and_a_half_removed_pool_are_problems(demo) -> None:
    demo.record(LOAD_BALANCER, "api")["name"] = "demo-api"
    demo.resources[-1]["id"] = "404"
    demo.roster["autoscaled_pools"] = ["kept"]
    for pool in ("kept", "burst"):
        demo.record("AutoscaledPool", pool, pool=pool, config="1")

    findings = demo.findings()

    assert findings.keys() == {"load balancer demo-api", "pool burst"}
    assert "exists at Hetzner -> run `pulumi up --refresh`" in findings["load balancer demo-api"]


def test_a_healthy_node_that_is_still_out_of_service_is_a_problem(demo: SurveyedCluster) -> None:
    taint = "node.kubernetes.io/out-of-service"
    for name, key in (("demo-worker-1", taint), ("demo-worker-2", "dedicated")):
        demo.node(name)["spec"] = {"taints": [{"key": key, "effect": "NoExecute"}]}

    (finding,) = demo.findings().values()

    assert f"`kubectl taint node demo-worker-1 {taint}-`" in finding
