"""A storage class keeps its reclaim policy, which Kubernetes cannot change."""

import pytest

from oxide_components.errors import OxideError
from oxide_components.provider.addons.existing_classes import ExistingClassesLifeCycle
from oxide_components.settings.chart_lists import (
    ENCRYPTION_PARAMETERS,
    storage_classes,
    with_reclaim_policies,
)
from oxide_components.settings.safe_defaults import SAFE_DEFAULTS, with_class_defaults
from oxide_components.settings.schema.charts import CsiAddon
from tests.support.certificates import kubeconfig
from tests.support.fakes.kubernetes.stored_objects import StoredObjects
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle

CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
INPUTS = {"kubeconfig": kubeconfig(300)}

provider = DictLifeCycle(ExistingClassesLifeCycle())


@pytest.fixture
def cluster(monkeypatch):
    cluster = StoredObjects(monkeypatch)
    cluster.add(CLASSES, {"metadata": {"name": "hcloud-volumes"}, "reclaimPolicy": "Delete"})
    return cluster


def created(**inputs):
    return provider.create(provider.check({}, INPUTS | inputs).inputs).outs


def policies(recorded):
    driver = CsiAddon(encrypted_storage_class=True)
    own = {"storageClasses": storage_classes(driver)}
    values = with_reclaim_policies(own, driver, recorded["deleting"])
    return [entry["reclaimPolicy"] for entry in values["storageClasses"]]


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize("retains", [True, False])
def test_an_existing_class_keeps_its_policy_and_a_new_one_retains(retains):
    recorded = created(retains_by_default=retains)

    assert policies(recorded) == ["Delete", "Retain"]
    assert recorded["kubeconfig"] == ""


def test_an_unreachable_api_does_not_block_an_older_cluster_and_is_no_answer_for_a_new_one(cluster):
    cluster.unreachable.add("https://127.0.0.1:6443")

    assert policies(created(retains_by_default=False)) == ["Delete", "Delete"]
    with pytest.raises(OxideError):
        created()


def test_a_refresh_follows_a_restored_class_but_not_a_missing_one(cluster):
    recorded = created()
    del cluster.objects[f"{CLASSES}/hcloud-volumes"]
    assert policies(provider.read("", recorded | INPUTS).outs) == ["Delete", "Retain"]

    cluster.add(CLASSES, {"metadata": {"name": "hcloud-volumes"}, "reclaimPolicy": "Retain"})
    assert policies(provider.read("", recorded | INPUTS).outs) == ["Retain", "Retain"]


def _classes(recorded):
    driver = with_class_defaults(CsiAddon(), SAFE_DEFAULTS, recorded.get("default_class"))
    return storage_classes(driver, recorded.get("encrypted_parameters"))


@pytest.mark.parametrize(
    ("brought", "defaults"),
    [
        (None, ["hcloud-volumes-encrypted"]),
        ("hcloud-volumes", ["hcloud-volumes"]),
        ("hcloud-volumes-encrypted", ["hcloud-volumes-encrypted"]),
        ("longhorn", []),
    ],
)
def test_a_default_class_from_a_snapshot_stays_the_only_one(cluster, brought, defaults):
    if brought:
        annotations = {"storageclass.kubernetes.io/is-default-class": "true"}
        metadata = {"name": brought, "annotations": annotations}
        cluster.add(CLASSES, {"metadata": metadata, "reclaimPolicy": "Delete"})
    recorded = created()
    cluster.objects.clear()

    for state in (recorded, provider.read("", recorded | INPUTS).outs):
        assert [
            entry["name"] for entry in _classes(state) if entry["defaultStorageClass"]
        ] == defaults


def test_the_encrypted_class_of_another_tool_keeps_its_secret(cluster):
    parameters = dict.fromkeys(ENCRYPTION_PARAMETERS, "other")
    metadata = {"name": "hcloud-volumes-encrypted"}
    cluster.add(
        CLASSES, {"metadata": metadata, "reclaimPolicy": "Delete", "parameters": parameters}
    )

    assert _classes(created())[1]["extraParameters"] == parameters


def test_oxides_encrypted_class_from_a_snapshot_is_not_taken_for_another_tools(cluster):
    entry = {"metadata": {"name": "hcloud-volumes-encrypted"}, "reclaimPolicy": "Retain"}
    cluster.add(CLASSES, {**entry, "parameters": ENCRYPTION_PARAMETERS})

    assert created().get("encrypted_parameters") is None


def test_a_class_keeps_the_policy_of_a_setting_that_is_removed(cluster):
    cluster.objects.clear()
    recorded = created(has_policy=True)
    cluster.add(CLASSES, {"metadata": {"name": "hcloud-volumes"}, "reclaimPolicy": "Delete"})

    assert provider.diff("", recorded, INPUTS).changes
    updated = provider.update("", recorded, INPUTS).outs

    assert policies(updated) == ["Delete", "Retain"]
    assert not provider.diff("", updated, INPUTS).changes
