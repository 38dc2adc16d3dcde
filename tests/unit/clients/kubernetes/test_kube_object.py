"""Typed objects, and how the client lists, gets and patches them."""

from datetime import UTC, datetime

import pytest

from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.clients.kubernetes.workloads import DaemonSet, Deployment
from tests.support.fakes.kubernetes.stored_objects import StoredObjects

READY = {"conditions": [{"type": "Ready", "status": "True"}]}


@pytest.mark.parametrize("raw", [{}, {"metadata": None}, {"metadata": {"labels": None}}])
def test_missing_fields_have_their_zero_values(raw):
    pod = Pod(raw)

    assert (pod.name, pod.labels, pod.owners, pod.priority) == ("", {}, [], 0)
    assert (pod.is_terminating, pod.is_ready, pod.controller) == (False, False, None)
    assert pod.created_at < datetime(2000, 1, 1, tzinfo=UTC)


def test_an_explicit_zero_is_not_replaced_by_the_default():
    assert Deployment({"spec": {}}).desired == 1
    assert Deployment({"spec": {"replicas": 0}}).desired == 0
    assert DaemonSet({"spec": {}}).desired == 0


def test_the_controller_is_not_just_the_first_owner():
    owners = [{"kind": "Node", "uid": "1"}, {"kind": "Job", "uid": "2", "controller": True}]
    pod = Pod({"metadata": {"ownerReferences": owners}})

    assert pod.controller.uid == "2"
    assert pod.has_owner("Node")
    assert not pod.has_owner("DaemonSet")


def test_a_terminating_or_finished_pod_is_not_ready():
    assert Pod({"status": READY}).is_ready
    assert not Pod({"status": {**READY, "phase": "Failed"}}).is_ready
    assert not Pod({"metadata": {"deletionTimestamp": "2027-01-01"}, "status": READY}).is_ready


def test_a_pod_names_its_claims():
    volumes = [
        {"name": "data", "persistentVolumeClaim": {"claimName": "db"}},
        {"name": "scratch", "ephemeral": {}},
        {"name": "tmp", "emptyDir": {}},
    ]
    pod = Pod({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"volumes": volumes}})

    assert (pod.claims, pod.ephemeral_claims) == ({"shop/db"}, {"shop/web-scratch"})


def test_the_text_of_an_object_omits_its_content():
    secret = {"kind": "Secret", "metadata": {"name": "token"}, "data": {"key": "hunter2"}}

    assert "hunter2" not in f"{KubeObject(secret)} {KubeObject(secret)!r}"


def test_the_client_selects_by_namespace_labels_and_fields():
    cluster = StoredObjects()
    cluster.add_pod("shop", "web", "one", labels={"example.com/app": "web"})
    cluster.add_pod("shop", "other-app", "one", labels={"example.com/app": "db"})
    cluster.add_pod("shop", "other-node", "two", labels={"example.com/app": "web"})
    cluster.add_pod("blog", "other-namespace", "one", labels={"example.com/app": "web"})
    api = cluster.client()

    pods = api.all(Pod, "shop", labels="example.com/app=web", fields="spec.nodeName!=two")

    assert [pod.qualified_name for pod in pods] == ["shop/web"]
    assert api.get(Pod, "web", "shop") == pods[0]
    assert api.get(Pod, "web", "blog") is None


def test_a_patch_returns_the_changed_object():
    cluster = StoredObjects()
    cluster.add(PersistentVolume.collection(), {"metadata": {"name": "data"}})
    api = cluster.client()
    patch = {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}

    assert api.patch(api.get(PersistentVolume, "data"), patch).reclaim_policy == "Retain"
