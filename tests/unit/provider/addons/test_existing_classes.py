"""A storage class keeps its reclaim policy, which Kubernetes cannot change."""

import pytest

from oxide_components.errors import OxideError
from oxide_components.provider.addons.existing_classes import ExistingClassesLifeCycle
from oxide_components.settings.chart_lists import storage_classes, with_reclaim_policies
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
