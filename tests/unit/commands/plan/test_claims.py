"""`oxide plan` names exactly the PVCs that the update deletes."""

import json

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.commands.plan.claims import claim_losses
from oxide_components.commands.plan.command import Plan, as_text
from oxide_components.commands.plan.preview import read
from oxide_components.errors import OxideError

OF_RELEASE = {"meta.helm.sh/release-name": "db", "meta.helm.sh/release-namespace": "shop"}
CLAIM = ("core/v1:PersistentVolumeClaim", {"name": "data", "namespace": "shop", "uid": "claim"})
NAMESPACE = ("core/v1:Namespace", {"name": "shop", "uid": "namespace"})
STATEFUL_SET = ("apps/v1:StatefulSet", {"name": "db", "namespace": "shop", "uid": "set"})
RELEASE = ("helm.sh/v3:Release", {"name": "db", "namespace": "shop"})
DATABASE = ("example.com/v1:Database", {"name": "db", "namespace": "shop", "uid": "operated"})
OWNED = {"ownerReferences": [{"uid": "set"}]}
LOST = "Its volume (PV pv-1) is deleted with all its data"


class Api(KubernetesApi):
    """A cluster with one bound PVC, and a StatefulSet of a Helm release."""

    def __init__(self, policy="Delete", **metadata):
        claim = {"metadata": CLAIM[1] | metadata, "spec": {"volumeName": "pv-1"}}
        pv = {"metadata": {"name": "pv-1"}, "spec": {"persistentVolumeReclaimPolicy": policy}}
        holders = {"annotations": OF_RELEASE, "ownerReferences": [{"uid": "operated"}]}
        self.lists = {
            "persistentvolumeclaims": [claim],
            "persistentvolumes": [pv],
            "namespaces": [{"metadata": NAMESPACE[1]}],
            "statefulsets": [{"metadata": {**STATEFUL_SET[1], **holders}}],
        }

    def items(self, path):
        return self.lists[path.rpartition("/")[2]]


class SilentApi(Api):
    def items(self, path):
        raise OxideError("timed out")


def step(resource, op="delete", **options):
    kind, metadata = resource
    outputs = metadata if resource is RELEASE else {"metadata": metadata}
    state = {"type": f"kubernetes:{kind}", "custom": True, "outputs": outputs, **options}
    return {"op": op, "urn": f"urn:pulumi:s::p::{state['type']}::own", "oldState": state}


def losses(api, *steps):
    lines = claim_losses(read(json.dumps({"steps": steps})), [api])
    return [line.partition(" (docs/")[0] for line in lines]


@pytest.mark.parametrize(
    ("steps", "metadata", "text"),
    [
        ([step(CLAIM)], {}, "deleted"),
        ([step(CLAIM, "create-replacement")], {}, "replaced"),
        ([step(NAMESPACE), step(CLAIM)], {}, "deleted"),
        ([step(NAMESPACE, "replace")], {}, "deleted, because Namespace shop is replaced"),
        ([step(STATEFUL_SET)], OWNED, "deleted, because StatefulSet shop/db is deleted"),
        ([step(DATABASE)], OWNED, "deleted, because Database shop/db is deleted"),
        ([step(RELEASE)], OWNED, "deleted, because Helm release shop/db is deleted"),
        (
            [step(RELEASE)],
            {"annotations": OF_RELEASE},
            "deleted, because Helm release shop/db is deleted",
        ),
    ],
)
def test_a_pvc_gets_one_line_with_its_cause(steps, metadata, text):
    assert losses(Api(**metadata), *steps) == [f"PVC shop/data is {text}. {LOST}"]


@pytest.mark.parametrize(
    ("steps", "metadata"),
    [
        ([step(CLAIM, "update")], {}),
        ([step(CLAIM, retainOnDelete=True)], {}),
        ([step((f"{CLAIM[0]}Patch", CLAIM[1]))], {}),
        ([step(STATEFUL_SET), step(RELEASE)], {}),
        ([step(RELEASE)], {"annotations": {**OF_RELEASE, "helm.sh/resource-policy": "keep"}}),
        ([step(NAMESPACE)], {"namespace": "other"}),
        ([step(RELEASE), step(CLAIM, deletedWith=step(RELEASE)["urn"])], {}),
    ],
)
def test_a_pvc_that_stays_gets_no_line(steps, metadata):
    assert losses(Api(**metadata), *steps) == []


@pytest.mark.parametrize(
    ("policy", "ordinal", "is_lost"),
    [("Delete", 1, True), ("Delete", 0, False), ("Retain", 1, False)],
)
def test_a_stateful_set_may_delete_the_pvc_of_a_removed_replica(policy, ordinal, is_lost):
    scaling = step(STATEFUL_SET, "update")
    templates = [{"metadata": {"name": "data"}}]
    scaling["oldState"]["outputs"]["spec"] = {"replicas": 2, "volumeClaimTemplates": templates}
    spec = {"replicas": 1, "persistentVolumeClaimRetentionPolicy": {"whenScaled": policy}}
    scaling["newState"] = {**scaling["oldState"], "inputs": {"spec": spec}}
    line = f"PVC shop/data-db-1 is deleted, because StatefulSet shop/db is scaled down. {LOST}"

    assert losses(Api(name=f"data-db-{ordinal}"), scaling) == [line] * is_lost


def test_a_retained_volume_is_said_to_keep_its_data():
    (line,) = losses(Api("Retain"), step(CLAIM))

    assert line.startswith("PVC shop/data is deleted. Its volume (PV pv-1) keeps its data")


@pytest.mark.parametrize(
    ("resource", "start"),
    [
        (CLAIM, "PVC shop/data is deleted."),
        (NAMESPACE, "Namespace shop is deleted, which deletes any PVC in it."),
    ],
)
def test_a_silent_cluster_hides_no_deletion(resource, start):
    (line,) = losses(SilentApi(), step(resource))

    assert line.startswith(f"{start} Oxide could not look it up")


def test_the_lines_come_before_the_other_items():
    plan = Plan((), claims=["PVC shop/data is deleted"], obstacles=["A drain will wait"])

    assert as_text(plan, markdown=True).endswith("- PVC shop/data is deleted\n- A drain will wait")
