"""`oxide plan` names exactly the PVCs that the update deletes."""

import json

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.state.preview import read
from oxide_components.commands.plan.claims import claim_losses
from oxide_components.commands.plan.command import Plan, as_text, plan_of
from oxide_components.errors import OxideError

OF_RELEASE = {"meta.helm.sh/release-name": "db", "meta.helm.sh/release-namespace": "shop"}
CLAIM = ("core/v1:PersistentVolumeClaim", {"name": "data", "namespace": "shop", "uid": "claim"})
NAMESPACE = ("core/v1:Namespace", {"name": "shop", "uid": "namespace"})
STATEFUL_SET = ("apps/v1:StatefulSet", {"name": "db", "namespace": "shop", "uid": "set"})
RELEASE = ("helm.sh/v3:Release", {"name": "db", "namespace": "shop"})
DATABASE = ("example.com/v1:Database", {"name": "db", "namespace": "shop", "uid": "operated"})
OWNED = {"ownerReferences": [{"uid": "set"}]}
LOST = "Its volume (PV pv-1) is deleted with all its data"
DELETED = "PVC shop/data is deleted, because"
POSSIBLY = "PVC shop/data is possibly deleted, because Helm release shop/db is upgraded"
TEMPLATES = [{"metadata": {"name": "data"}}]
CHART = "kubernetes:helm.sh/v4:Chart"
GROUP = "kubernetes:yaml/v2:ConfigGroup"
INCOMPLETE = "properties have unknown values. Preview is incomplete."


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
    ("policy", "start", "ordinal", "is_lost"),
    [
        ("Delete", None, 1, True),
        ("Delete", None, 0, False),
        ("Retain", None, 1, False),
        ("Delete", 1, 2, True),
        ("Delete", 1, 1, False),
    ],
)
def test_a_stateful_set_may_delete_the_pvc_of_a_removed_replica(policy, start, ordinal, is_lost):
    scaling = step(STATEFUL_SET, "update")
    recorded = {"replicas": 2, "volumeClaimTemplates": TEMPLATES, "ordinals": {"start": start}}
    scaling["oldState"]["outputs"]["spec"] = recorded
    spec = {"replicas": 1, "persistentVolumeClaimRetentionPolicy": {"whenScaled": policy}}
    scaling["newState"] = {**scaling["oldState"], "inputs": {"spec": spec}}
    name = f"data-db-{ordinal}"
    line = f"PVC shop/{name} is deleted, because StatefulSet shop/db is scaled down. {LOST}"

    assert losses(Api(name=name), scaling) == [line] * is_lost


@pytest.mark.parametrize(
    ("policy", "metadata", "is_named"),
    [
        ("Delete", {"annotations": OF_RELEASE}, True),
        ("Delete", OWNED, True),
        ("Retain", {"annotations": OF_RELEASE}, False),
        ("Delete", {"annotations": {**OF_RELEASE, "helm.sh/resource-policy": "keep"}}, False),
        ("Delete", {"annotations": {**OF_RELEASE, "meta.helm.sh/release-name": "other"}}, False),
        ("Delete", {}, False),
    ],
)
def test_an_upgraded_release_possibly_deletes_its_pvc(policy, metadata, is_named):
    lines = losses(Api(policy, **metadata), step(RELEASE, "update"))

    assert [line.startswith(POSSIBLY) for line in lines] == [True] * is_named


@pytest.mark.parametrize(
    ("policy", "name", "is_named"),
    [
        ("Delete", "data-db-1", True),
        ("Retain", "data-db-1", False),
        ("Delete", "data-db-x-1", False),
    ],
)
def test_an_upgraded_release_can_scale_down_its_stateful_set(policy, name, is_named):
    api = Api(name=name)
    api.lists["statefulsets"][0]["spec"] = {
        "volumeClaimTemplates": TEMPLATES,
        "persistentVolumeClaimRetentionPolicy": {"whenScaled": policy},
    }

    assert len(losses(api, step(RELEASE, "update"))) == is_named
    assert losses(api, step(RELEASE)) == []


@pytest.mark.parametrize(("op", "start"), [("update", POSSIBLY), ("delete", DELETED)])
def test_a_pvc_goes_with_the_namespace_of_a_release(op, start):
    api = Api()
    api.lists["namespaces"] = [{"metadata": {**NAMESPACE[1], "annotations": OF_RELEASE}}]

    (line,) = losses(api, step(RELEASE, op))

    assert line.startswith(start)


def test_a_refresh_hides_no_deletion():
    refresh = step(CLAIM, "refresh")
    refresh["newState"] = refresh["oldState"]

    assert losses(Api(), refresh, step(CLAIM)) == [f"PVC shop/data is deleted. {LOST}"]


def test_a_certain_deletion_comes_before_a_possible_one():
    (line,) = losses(Api(annotations=OF_RELEASE), step(RELEASE, "update"), step(NAMESPACE))

    assert line.startswith(DELETED)


def staying(kind, name, op="same", **state):
    urn = f"urn:pulumi:s::p::{kind}::{name}"
    return {"op": op, "urn": urn, "newState": {"type": kind, **state}}


def chart_preview(resource=CLAIM, kind=CHART, provider_op="same", warning=None, has_rest=False):
    """A preview in which a chart stays, and one of its objects is missing."""
    provider = staying("pulumi:providers:kubernetes", "own", provider_op, custom=True)
    chart = staying(kind, "shop")
    rest = staying("kubernetes:core/v1:Service", "web", custom=True, parent=chart["urn"])
    missing = step(resource, parent=chart["urn"], provider=f"{provider['urn']}::id")
    steps = [provider, chart, missing, *[rest] * has_rest]
    diagnostics = [{"severity": "warning", **warning}] if warning else []
    return read(json.dumps({"steps": steps, "diagnostics": diagnostics}))


@pytest.mark.parametrize(
    "case",
    [
        {"provider_op": "update"},
        {"provider_op": "update", "resource": NAMESPACE},
        {"warning": {"urn": staying(CHART, "shop")["urn"], "message": f"Input {INCOMPLETE}"}},
        {"kind": GROUP, "warning": {"message": f"{GROUP}:shop -- Required input {INCOMPLETE}"}},
        {"kind": "kubernetes:helm.sh/v3:Chart"},
    ],
)
def test_what_is_not_rendered_is_unknown(case):
    preview = chart_preview(**case)

    (line,) = claim_losses(preview, [Api()])
    (change,) = plan_of(preview).others

    assert line.startswith("What happens to PVC shop/data is unknown, because ")
    assert change.text in ("unknown changes of Chart shop", "unknown changes of ConfigGroup shop")
    assert claim_losses(preview, [Api("Retain")]) == claim_losses(preview, [SilentApi()]) == []


@pytest.mark.parametrize(
    "case",
    [
        {},
        {"provider_op": "update", "has_rest": True},
        {"kind": "kubernetes:helm.sh/v3:Chart", "has_rest": True},
        {"kind": "my:index:Shop", "provider_op": "update"},
        {"warning": {"urn": staying(CHART, "other")["urn"], "message": f"Input {INCOMPLETE}"}},
    ],
)
def test_what_a_rendered_chart_omits_is_deleted(case):
    (line,) = claim_losses(chart_preview(**case), [Api()])

    assert line.startswith("PVC shop/data is deleted.")


def test_a_release_whose_provider_is_unknown_is_not_said_to_be_upgraded():
    release = step(RELEASE, "update")
    release["newState"] = release["oldState"]
    message = "The provider for this resource has inputs that are not known during preview."
    warning = {"urn": release["urn"], "severity": "warning", "message": message}
    preview = read(json.dumps({"steps": [release], "diagnostics": [warning]}))

    (line,) = claim_losses(preview, [Api(annotations=OF_RELEASE)])

    assert line.startswith("What happens to PVC shop/data is unknown")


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
