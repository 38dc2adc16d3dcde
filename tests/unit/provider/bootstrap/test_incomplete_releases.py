"""A refresh records Helm revisions that were killed or have failed."""

import pytest

from oxide_components.provider.bootstrap.api_gate import ApiGate
from tests.support.certificates import kubeconfig
from tests.support.fakes.kubernetes.stored_objects import SYSTEM, StoredObjects
from tests.support.fakes.pulumi.engine import Engine

WANTED = {"cluster_name": "demo", "kubeconfig": kubeconfig(300)}
SECOND = "revision 2 of 2026-01-02T12:00:00Z"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> StoredObjects:
    cluster = StoredObjects(monkeypatch)
    cluster.add_revision("hcloud-csi", 1, "deployed")
    return cluster


@pytest.fixture
def engine(cluster: StoredObjects) -> Engine:
    engine = Engine(ApiGate)
    engine.up(WANTED)
    return engine


@pytest.mark.parametrize("status", ["pending-upgrade", "pending-rollback", "failed", "uninstalled"])
def test_an_incomplete_revision_stays_in_the_state_after_its_repair(
    cluster: StoredObjects, engine: Engine, status: str
) -> None:
    cluster.add_revision("hcloud-csi", 2, status)
    engine.refresh()
    assert engine.outputs["incomplete_releases"] == {"hcloud-csi": SECOND}

    cluster.add_revision("hcloud-csi", 3, "deployed")
    engine.refresh()
    assert engine.up({**WANTED, "addons": ["csi"]})
    assert engine.outputs["incomplete_releases"] == {"hcloud-csi": SECOND}


def test_a_revision_that_was_only_prepared_for_an_upgrade_is_incomplete(
    cluster: StoredObjects, engine: Engine
) -> None:
    info = {"description": "Was pending-upgrade; the next revision starts from it"}
    cluster.add_revision("hcloud-csi", 2, "deployed", info=info)
    engine.refresh()

    assert engine.outputs["incomplete_releases"] == {"hcloud-csi": SECOND}


def test_an_earlier_failure_is_not_recorded(cluster: StoredObjects, engine: Engine) -> None:
    cluster.add_revision("hcloud-csi", 2, "failed")
    cluster.add_revision("hcloud-csi", 3, "deployed")
    engine.refresh()

    assert "incomplete_releases" not in engine.outputs


@pytest.mark.parametrize(
    ("managers", "is_recorded"),
    [
        (["Helm"], True),
        (["helm"], True),
        # As after an update that failed before Helm wrote its revision.
        (["Helm", "python-urllib3"], True),
        (["pulumi-kubernetes"], False),
        (["pulumi-kubernetes", "python-urllib3"], False),
        # As after `helm test`.
        (["pulumi-kubernetes", "Helm"], False),
    ],
)
def test_a_revision_of_the_helm_command_is_recorded(cluster, engine, managers, is_recorded):
    cluster.add_revision("hcloud-csi", 2, "deployed")
    metadata = cluster.objects[f"{SYSTEM}/secrets/hcloud-csi.v2"]["metadata"]
    metadata["managedFields"] = [{"manager": manager} for manager in managers]
    engine.refresh()

    assert ("incomplete_releases" in engine.outputs) == is_recorded
