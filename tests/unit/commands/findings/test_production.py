"""The production checklist: in `status` and `diagnose`, in the manual, and in the example."""

import re
from collections.abc import Callable

import pytest

from oxide_components.commands.findings.production import PAGE, RISKS
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support import ROOT, production_example
from tests.support.certificates import kubeconfig
from tests.support.fakes.commands.surveyed_cluster import NAMES, TALOS, SurveyedCluster

CRON_JOB = "kubernetes:batch/v1:CronJob"


@pytest.fixture
def production(demo: SurveyedCluster) -> SurveyedCluster:
    """A cluster that meets the checklist."""
    demo.resource("ClusterIdentity", "identity")["protect"] = True
    demo.record(CRON_JOB, "backup", metadata={"namespace": "kube-system", "name": "etcd-backup"})
    demo.outputs["kubeconfig"] = kubeconfig(300, "192.0.2.9", *demo.hosts)
    return demo


def _keep_nodes(cluster: SurveyedCluster, *names: str) -> None:
    cluster.roster["nodes"][:] = [node for node in cluster.roster["nodes"] if node["name"] in names]


def _gaps(cluster: SurveyedCluster) -> dict[str, str]:
    return {gap["name"]: gap["next_step"] for gap in cluster.status()["production_gaps"]}


CAUSES: dict[str, tuple[Callable[[SurveyedCluster], object], str]] = {
    "one control plane": (
        lambda cluster: _keep_nodes(cluster, NAMES[0], *NAMES[3:]),
        "set controlPlanes 3`",
    ),
    "one worker": (lambda cluster: _keep_nodes(cluster, *NAMES[:4]), "set workers 2`"),
    "no scheduled backup": (lambda cluster: cluster.resources.pop(), "docs/backups.md"),
    "local state": (lambda cluster: setattr(cluster, "backend", "file://~"), "to a bucket"),
    "unpinned versions": (
        lambda cluster: cluster.identity.update(unpinned={"cilium.version": "1.20.5"}),
        "run `pulumi config set --path 'cilium.version' 1.20.5` and `pulumi up`",
    ),
    "no deletion protection": (
        lambda cluster: cluster.resource("ClusterIdentity", "identity").pop("protect"),
        "set deletionProtection true`",
    ),
    "adminCidrs not set": (
        lambda cluster: cluster.identity.update(detect_admin_cidrs=True),
        """set adminCidrs '["203.0.113.7/32"]'`""",
    ),
    "open APIs": (lambda cluster: cluster.outputs["adminCidrs"].append("::/0"), "replace ::/0 in"),
    "no API endpoint": (
        lambda cluster: cluster.outputs.update(kubeconfig=kubeconfig(300, *cluster.hosts)),
        "set apiHostname",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", RISKS)
def test_each_production_gap_is_reported_with_its_fix(
    production: SurveyedCluster, name: str
) -> None:
    cause, fix = CAUSES[name]
    cause(production)
    gaps = _gaps(production)

    assert list(gaps) == [name]
    assert fix in gaps[name]


def test_status_cites_the_checklist_if_there_are_no_production_gaps(
    production: SurveyedCluster,
) -> None:
    production.identity.update(detect_admin_cidrs=True, access="private")

    assert f"\nProduction:   no gaps found; {PAGE} " in production.run("status", "--timeout=20")[1]
    assert PAGE not in production.run("diagnose")[1]


def test_production_gaps_are_not_findings_and_exit_with_0(demo: SurveyedCluster) -> None:
    code, text = demo.run("status", "--timeout=20")
    assert code == 0
    assert "\nProduction:   no scheduled backup, no deletion protection, no API endpoint\n" in text

    code, text = demo.run("diagnose", "--stack", "prod")
    assert code == 0
    assert text.startswith("No problems found.\n")
    assert (
        f"no deletion protection: {RISKS['no deletion protection']}\n  -> run `pulumi config set "
        "--stack prod deletionProtection true` and `pulumi up --stack prod`\n"
    ) in text
    assert demo.findings() == {}


def test_a_pool_stack_is_checked_only_for_local_state(demo: SurveyedCluster) -> None:
    demo.resources.remove(demo.resource("ClusterIdentity", "identity"))
    for name in NAMES:
        demo.resource("Node", name)["inputs"]["talos_version"] = TALOS
    demo.backend = "file://~"

    assert list(_gaps(demo)) == ["local state"]


def test_the_documented_checklist_matches_the_code() -> None:
    page = (ROOT / PAGE).read_text().partition("## What Oxide checks")[2]
    _head, *rows = re.findall(r"^\| (.+?) \| (.+?) \|", page, re.MULTILINE)

    assert rows == [(name, f"{risk[0].upper()}{risk[1:]}.") for name, risk in RISKS.items()]


def test_the_example_meets_the_checklist() -> None:
    """tests/lab/soak/soak_examples.py asks `oxide status` about the example's running cluster."""
    config = ClusterConfig.parse(production_example.settings(), secret_keys=["backup"])
    versions = config.talos_version, config.kubernetes_version, config.cilium.version
    is_met = {
        "one control plane": config.control_planes > 1,
        "one worker": config.workers > 1,
        "no scheduled backup": config.backup.schedule,
        "local state": "remote state backend" in production_example.readme(),
        "unpinned versions": all(versions),
        "no deletion protection": config.deletion_protection,
        "adminCidrs not set": config.admin_cidrs is not None,
        "open APIs": not config.api.allow_public,
        "no API endpoint": config.api_hostname,
    }

    assert [name for name in RISKS if not is_met[name]] == []


def test_a_worker_count_is_not_advised_if_it_may_add_no_worker(production: SurveyedCluster) -> None:
    """With `workersWithout: [1]`, `workers` is already 2."""
    _keep_nodes(production, *NAMES[:3], NAMES[4])

    assert "config set" not in _gaps(production)["one worker"]
