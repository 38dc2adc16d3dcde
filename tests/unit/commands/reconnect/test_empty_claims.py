"""The plan and the update say so before a PVC gets an empty volume in place of its old one."""

import json
import re

import pulumi
import pytest
from pulumi.output import Unknown

from oxide_components import testing
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.state.preview import read
from oxide_components.cluster.state.resource import RecordedResource
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.cluster.state.state import State
from oxide_components.commands.plan.empty_claims import empty_claims
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.components.guards import empty_claims as guard
from oxide_components.components.guards import unsettled_restore
from oxide_components.engine.command_line import EngineCommand
from tests.support.fakes.kubernetes.shop import PVS

PVC = "kubernetes:core/v1:PersistentVolumeClaim"
SET = "kubernetes:apps/v1:StatefulSet"
RELEASE = "kubernetes:helm.sh/v3:Release"
CHART = "kubernetes:helm.sh/v4:Chart"
POSTGRES = "kubernetes:postgresql.cnpg.io/v1:Cluster"
GENERATED = {"name": "db-a66e0de9", "annotations": {"pulumi.com/autonamed": "true"}}


def _inputs(spec=None, **metadata):
    return {"metadata": {"name": "db", "namespace": "shop", **metadata}, "spec": spec or {}}


def _replicas(count, **spec):
    templates = [{"metadata": {"name": "data"}}]
    return _inputs({"replicas": count, "volumeClaimTemplates": templates, **spec})


def _released(shop, claim="db", uid="old"):
    volume = shop.volume(uid, **{"pvc-name": claim})
    shop.pv(volume, "Released", "Retain", claim=claim)
    return volume


@pytest.fixture
def update(demo, shop, monkeypatch):
    """Return the warnings of the hook, which must not fail."""
    shop.server("demo-cp-1").attach_to_network(shop.network).wait_until_finished()
    monkeypatch.setattr(unsettled_restore, "is_offline", lambda: False)

    def run(kind, inputs, old=None, *, is_replaced=False, recorded=None):
        async def state():
            return State([RecordedResource({"urn": "replaced"})])

        monkeypatch.setattr(guard, "recorded_state", recorded or state)

        def program():
            gate = pulumi.ComponentResource("test:index:Gate", "gate")
            gate.refreshed_restores = pulumi.Output.from_input(None)
            kubeconfig = pulumi.Output.from_input(demo.outputs["kubeconfig"])
            hooks = unsettled_restore.unless_unsettled(gate, "demo", kubeconfig, Account())
            (hook,) = hooks.before_update if old else hooks.before_create
            args = pulumi.ResourceHookArgs(
                "replaced" if is_replaced else "new", "", "db", kind, inputs, old
            )
            pulumi.export("result", pulumi.Output.from_input(hook.callback(args)))

        warnings = []
        monkeypatch.setattr(pulumi.log, "warn", warnings.append)
        testing.run(program)
        return warnings

    return run


@pytest.fixture
def plan(demo):
    def run(kind, inputs, old=None, *, is_replaced=False):
        # This writes the state.
        demo.attempt("volumes")
        state = {"type": kind, "custom": True, "inputs": inputs}
        step = {"op": "create", "urn": f"urn:pulumi:s::p::{kind}::db", "newState": state}
        if old:
            step |= {"op": "update", "oldState": {**state, "inputs": old}}
        if is_replaced:
            step |= {"op": "replace", "oldState": state}
        return empty_claims(read(json.dumps({"steps": [step]})), PulumiCli(None, None))

    return run


@pytest.fixture(params=["plan", "update"])
def said(request):
    return request.getfixturevalue(request.param)


@pytest.mark.parametrize("has_pv", [True, False])
def test_the_printed_command_gives_the_volume_back(demo, shop, said, reconnect, has_pv):
    volume = _released(shop) if has_pv else shop.volume()

    (line,) = said(PVC, _inputs())

    (arguments,) = re.findall("oxide reconnect ([^`]*)`", line)
    assert reconnect(*arguments.split(), typed="yes\n" if has_pv else "plain\nyes\n").code == 0
    (pv,) = demo.kubernetes.named(PVS).values()
    assert (pv["spec"]["csi"]["volumeHandle"], pv["status"]) == (
        str(volume.id),
        {"phase": "Available"},
    )
    assert said(PVC, _inputs()) == []


@pytest.mark.parametrize(
    ("claim", "kind", "inputs", "old", "text"),
    [
        ("data-db-1", SET, _replicas(2), None, "gets an empty volume"),
        ("data-db-2", SET, _replicas(3), _replicas(2), "gets an empty volume"),
        ("data-db-5", SET, _replicas(1, ordinals={"start": 5}), None, "gets an empty volume"),
        ("db-136515a2", PVC, _inputs(**GENERATED), None, "`metadata.name` to `db-136515a2`"),
        ("pages", RELEASE, {"namespace": "shop"}, None, "If Release db creates PVC shop/pages"),
        ("data-db-0", RELEASE, {"namespace": "shop"}, {"namespace": "shop"}, "If Release db"),
        ("db-1", POSTGRES, _inputs(), None, "from its backup"),
    ],
)
def test_each_source_of_a_pvc_is_announced(shop, said, claim, kind, inputs, old, text):
    volume = _released(shop, claim)

    (line,) = said(kind, inputs, old)

    assert text in line
    assert f"volume {volume.id}" in line
    assert ("oxide reconnect" in line) == (kind != POSTGRES)


def test_similar_objects_are_silent(shop, said):
    for claim in ("db", "data-db-2"):
        _released(shop, claim, claim)

    assert said(PVC, _inputs(namespace="blog")) == []
    assert said(PVC, _inputs(name="db2")) == []
    assert said(PVC, _inputs(), _inputs()) == []
    assert said(SET, _replicas(2)) == []
    assert said(SET, _replicas(3), _replicas(3)) == []
    assert said(RELEASE, {"namespace": "blog"}) == []
    assert said(RELEASE, {"namespace": "shop", "name": "web"}, {"namespace": "shop"}) == []


def test_objects_that_bring_their_data_are_silent(shop, said):
    for claim in ("db", "db-1"):
        _released(shop, claim, claim)

    assert said(PVC, _inputs({"volumeName": "static"})) == []
    assert said(PVC, _inputs({"dataSource": {"name": "copy"}})) == []
    assert said(POSTGRES, _inputs({"bootstrap": {"recovery": {"source": "s3"}}})) == []


def test_a_new_release_warns_once_of_all_volumes_in_its_namespace(shop, said):
    for claim in ("pages", "uploads"):
        _released(shop, claim, claim)

    (line,) = said(RELEASE, {"namespace": "shop"})

    assert "shop/pages, shop/uploads" in line


@pytest.mark.parametrize(
    ("claim", "kind", "inputs", "is_missed"),
    [
        ("db", PVC, _inputs(), True),
        ("db-136515a2", PVC, _inputs(**GENERATED), True),
        ("data-db-136515a2-0", SET, _inputs(_replicas(1)["spec"], **GENERATED), True),
        ("data-db-0", SET, _replicas(1), False),
    ],
)
def test_a_replacement_is_announced_while_the_volume_is_still_bound(
    shop, said, claim, kind, inputs, is_missed
):
    volume = shop.volume(**{"pvc-name": claim})
    shop.pv(volume, policy="Retain", claim=claim)
    shop.claim(name=claim, volumeName=volume.name)

    assert said(kind, inputs) == []
    lines = said(kind, inputs, is_replaced=True)

    assert len(lines) == is_missed
    assert all("after the update" in line and f"reconnect {volume.id}" in line for line in lines)


def test_volumes_that_do_not_wait_are_silent(shop, said):
    shop.pv(shop.volume("being-deleted"), "Released", "Delete")
    shop.pv(shop.volume("kept", **{"pvc-name": None}), "Released", "Retain")
    shop.volume("neighbour", cluster="staging")
    _released(shop, "data-db-0", "replaced")
    shop.claim("new", "data-db-0", volumeName="pvc-new")

    assert said(PVC, _inputs()) == said(SET, _replicas(1)) == []


@pytest.mark.usefixtures("shop")
def test_a_failed_lookup_only_warns(demo, said):
    demo.fault(kind="error", method="GET", path="/volumes", status=403, code="forbidden", count=0)

    (line,) = said(PVC, _inputs())

    assert "could not check" in line
    assert said("kubernetes:core/v1:Service", _inputs()) == []


def test_the_hook_copes_with_the_values_of_a_preview(shop, update):
    _released(shop, "data-db-0")

    assert len(update(SET, _replicas(1.0))) == len(update(SET, _replicas(Unknown()))) == 1
    assert update(SET, _inputs({"volumeClaimTemplates": Unknown()})) == []
    assert update(PVC, _inputs(name=Unknown(), annotations=Unknown())) == []
    assert update(PVC, {"metadata": Unknown()}) == []


def test_a_chart_is_guessed_by_its_name(shop, update):
    volume = _released(shop, "data-db-postgresql-0")
    _released(shop, "mongodb", "other")

    (line,) = update(CHART, {})

    assert f"oxide reconnect {volume.id}`" in line


def test_the_command_selects_the_stack_and_the_cluster_of_the_run(shop, update, monkeypatch):
    async def two_clusters():
        names = ("demo", "staging")
        rosters = (
            {"type": ResourceType.ROSTER, "inputs": {"cluster_name": name}} for name in names
        )
        return State(map(RecordedResource, rosters))

    monkeypatch.setattr(guard, "engine_command", lambda: EngineCommand(stack="prod"))
    volume = _released(shop)

    (line,) = update(PVC, _inputs(), recorded=two_clusters)

    assert f"oxide reconnect {volume.id} --stack prod --cluster demo`" in line
