"""After a failed revision, Helm's next patch starts from what the cluster has."""

import pytest
import yaml

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.applied_manifest import applied_manifest
from tests.support.certificates import kubeconfig
from tests.support.fakes.kubernetes.stored_objects import SYSTEM, StoredObjects


def config_map(name="options", **data):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


BEFORE = config_map(kept="yes", changed="08", removed="1")
AFTER = config_map(kept="yes", changed="1e3", added="1")


@pytest.fixture
def applied(monkeypatch):
    cluster = StoredObjects(monkeypatch)

    def applied(before, after, live):
        for entry in live:
            cluster.add(f"{SYSTEM}/configmaps", entry)
        manifests = map(yaml.safe_dump_all, (before, after))
        text = applied_manifest(KubernetesApi(kubeconfig(300)), "cilium", *manifests)
        return list(yaml.safe_load_all(text))

    return applied


@pytest.mark.parametrize("live", [BEFORE, AFTER], ids=["rejected", "accepted"])
def test_an_object_has_the_fields_of_the_revision_that_reached_it(applied, live):
    assert applied([BEFORE], [AFTER], [live]) == [live]


def test_a_field_of_another_writer_is_not_taken_over(applied):
    assert applied([BEFORE], [AFTER], [config_map(**AFTER["data"], manual="1")]) == [AFTER]


def test_an_object_that_helm_has_not_deleted_yet_stays_in_the_release(applied):
    assert applied([BEFORE], [], [BEFORE]) == [BEFORE]


def test_an_object_with_an_invalid_name_does_not_block_the_revert(applied):
    assert applied([], [config_map("a/b c")], []) == [config_map("a/b c")]
