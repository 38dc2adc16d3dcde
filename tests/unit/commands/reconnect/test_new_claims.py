"""After `oxide reconnect` and a refresh, no new object gets an empty volume instead of its own."""

from datetime import timedelta

import pulumi
import pytest

from oxide_components import testing
from oxide_components.clients.hetzner.account import Account
from oxide_components.components.guards import unsettled_restore

PVC = "kubernetes:core/v1:PersistentVolumeClaim"
SET = "kubernetes:apps/v1:StatefulSet"
NAMESPACE = "kubernetes:core/v1:Namespace"
OLD = "db-136515a2"


def _object(kind=PVC, resource="db", name=None, namespace="shop"):
    metadata = {"name": name or f"{resource}-a66e0de9", "namespace": namespace}
    if name is None:
        metadata["annotations"] = {"pulumi.com/autonamed": "true"}
    spec = {"volumeClaimTemplates": [{"metadata": {"name": "data"}}]} if kind == SET else {}
    return pulumi.ResourceHookArgs("", "", resource, kind, {"metadata": metadata, "spec": spec})


@pytest.fixture
def refusal(demo, shop, monkeypatch):
    """Return why the hook refuses an object, after a restore that a refresh has seen."""
    shop.server("demo-cp-1").attach_to_network(shop.network).wait_until_finished()
    monkeypatch.setattr(unsettled_restore, "is_offline", lambda: False)

    async def text_of(hook, args):
        try:
            await hook.callback(args)
        except pulumi.RunError as error:
            return str(error)
        return ""

    def run(args, *, ago=timedelta(minutes=-1), preview=False):
        def program():
            gate = pulumi.ComponentResource("test:index:Gate", "gate")
            gate.refreshed_restores = pulumi.Output.from_input(ago and demo.record_restore(ago))
            kubeconfig = pulumi.Output.from_input(demo.outputs["kubeconfig"])
            hooks = unsettled_restore.unless_unsettled(gate, "demo", kubeconfig, Account())
            pulumi.export("text", pulumi.Output.from_input(text_of(*hooks.before_create, args)))

        monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: preview)
        return testing.run(program).outputs["text"]

    return run


def _reserved(shop, name, uid="old"):
    volume = shop.volume(uid, **{"pvc-name": name})
    shop.pv(volume, "Available", claim=name)
    return volume


@pytest.mark.parametrize("preview", [False, True])
@pytest.mark.parametrize(("kind", "claim"), [(PVC, OLD), (SET, f"data-{OLD}-0")])
def test_a_generated_name_is_refused_until_the_program_sets_the_old_one(
    shop, refusal, kind, claim, preview
):
    _reserved(shop, claim)

    assert f"`metadata.name` to `{OLD}`" in refusal(_object(kind), preview=preview)
    assert refusal(_object(kind, name=OLD), preview=preview) == ""


def test_a_generated_namespace_is_refused_until_the_program_sets_the_old_one(shop, refusal):
    shop.volume(**{"pvc-namespace": "shop-136515a2"})

    assert "`metadata.name` to `shop-136515a2`" in refusal(_object(NAMESPACE, "shop"))
    assert refusal(_object(NAMESPACE, "shop", "shop-136515a2")) == ""


@pytest.mark.parametrize(("kind", "claim"), [(PVC, "db"), (SET, "data-db-0")])
def test_an_unreserved_volume_stops_the_update_but_not_its_preview(shop, refusal, kind, claim):
    volume = shop.volume(**{"pvc-name": claim})
    new = _object(kind, name="db")

    assert refusal(new, preview=True) == ""
    assert f"oxide reconnect {volume.id}`" in refusal(new)

    shop.pv(volume, "Available", claim=claim)
    assert refusal(new) == ""


def test_the_user_chooses_between_two_volumes_of_a_pvc(shop, refusal):
    shop.volume("rival")
    chosen = shop.volume()
    assert "oxide reconnect ID`" in refusal(_object(name="db"))

    shop.pv(chosen, "Available")
    assert refusal(_object(name="db")) == ""


@pytest.mark.parametrize("name", [None, OLD])
def test_a_volume_that_is_given_up_or_released_stops_nothing(shop, refusal, name):
    shop.pv(shop.volume("released", **{"pvc-name": OLD}), "Released", "Retain", claim=OLD)
    shop.pv(shop.volume("reserved", **{"pvc-name": None}), "Available", claim=OLD)
    shop.volume("unlabelled", **{"pvc-name": None})
    shop.volume("neighbour", cluster="staging", **{"pvc-name": OLD})

    assert refusal(_object(name=name)) == ""


def test_objects_with_similar_names_are_created(shop, refusal):
    _reserved(shop, OLD)
    _reserved(shop, "web-postgres", "web")

    assert refusal(_object(namespace="blog")) == ""
    assert refusal(_object(resource="d")) == ""
    assert refusal(_object(resource="web")) == ""
    assert refusal(_object(SET)) == ""
    assert refusal(_object("kubernetes:core/v1:Service")) == ""


@pytest.mark.parametrize("ago", [None, timedelta(days=1)])
def test_a_volume_that_no_restore_has_lost_stops_nothing(shop, refusal, ago):
    shop.volume()

    assert refusal(_object(name="db"), ago=ago) == ""


def test_a_name_that_reconnect_learns_only_from_the_pvc_is_created(shop, refusal):
    shop.volume(**{"pvc-name": "x" * 63})

    assert refusal(_object(name="x" * 63)) == ""


def test_a_failed_listing_stops_only_objects_with_volumes(demo, refusal):
    demo.fault(kind="error", method="GET", path="/volumes", status=404, code="not_found", count=0)

    assert "could not check" in refusal(_object())
    assert refusal(_object("kubernetes:core/v1:Service")) == ""
