"""Older releases recorded an unfinished change in an annotation of the Node."""

import json

from oxide_components.cluster.nodes.older_releases import annotated_entry, remove_annotation
from tests.support.fakes.kubernetes.stored_objects import StoredObjects

NODES = "/api/v1/nodes"


def _cluster():
    change = {"server": "7", "wanted": "0123456789abcdef", "replaces_talos": "v1.13.9"}
    annotations = {"oxide/change": json.dumps(change), "team": "shop"}
    cluster = StoredObjects()
    cluster.add(NODES, {"metadata": {"name": "worker", "annotations": annotations}})
    return cluster


def test_the_change_is_resumed_only_on_the_same_server():
    (node,) = _cluster().client().list_nodes()

    entry = annotated_entry(node, "7")

    assert (entry.goal, entry.replaces_talos) == ("01234567", "v1.13.9")
    assert annotated_entry(node, "8") is None


def test_only_oxides_annotation_is_removed():
    cluster = _cluster()
    (node,) = cluster.client().list_nodes()

    remove_annotation(cluster.client(), node)

    assert cluster.named(NODES)["worker"]["metadata"]["annotations"] == {"team": "shop"}
