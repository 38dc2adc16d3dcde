"""The inputs of a program's own Kubernetes provider, given what the state has recorded."""

from typing import Any

import pulumi
import pulumi_kubernetes as kubernetes
import pytest

import oxide_components as oxide
from oxide_components import testing
from oxide_components.clients.kubernetes.kubeconfig import external_kubeconfig, with_server
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.components.guards import provider_guard
from tests.support.composed_cluster import ADMINS, compose, declare_control_plane
from tests.support.kubeconfigs import CONTROL_PLANES, RAW
from tests.support.states import program_state

OTHER_CLUSTERS = external_kubeconfig(RAW.replace("Y2E=", "b3RoZXI="), "other", CONTROL_PLANES, None)


def _cluster():
    return oxide.Cluster("c", {"admin_cidrs": ADMINS, "workers": 0})


@pytest.fixture(scope="module")
def current() -> str:
    return testing.run(lambda: pulumi.export("it", _cluster().kubeconfig)).outputs["it"]


@pytest.fixture(scope="module")
def previous(current: str) -> str:
    return with_server(current, "https://192.0.2.99:6443")


@pytest.fixture
def state(monkeypatch) -> dict[str, Any]:
    resources: dict[str, Any] = {}

    async def recorded_state():
        return program_state(resources)

    monkeypatch.setattr(provider_guard, "recorded_state", recorded_state)
    return resources


def _record(state, path: str, name: str, **outputs: str) -> None:
    urn = f"urn:pulumi:{pulumi.get_stack()}::{pulumi.get_project()}::{path}::{name}"
    state[urn] = {"type": path.rpartition("$")[2], "outputs": outputs}


def _run(state, recorded, kubeconfig_of=lambda kubeconfig: kubeconfig, **arguments):
    def program():
        if recorded:
            _record(state, KUBERNETES_PROVIDER, "own", **recorded)
        kubernetes.Provider("own", kubeconfig=kubeconfig_of(_cluster().kubeconfig), **arguments)

    return testing.run(program)


@pytest.mark.parametrize("identifier", [None, "mine"])
def test_a_new_provider_gets_an_identifier(state, current, identifier):
    stack = _run(state, None, cluster_identifier=identifier)
    provider = stack.named("own")

    assert provider.inputs["clusterIdentifier"] == (identifier or "c")
    assert provider.inputs["kubeconfig"] == current
    assert provider.secret_inputs == {"kubeconfig"}
    assert "c-cp-api" in provider.dependencies
    assert stack.warnings == []


def test_a_kubeconfig_with_another_user_gets_an_identifier(state):
    stack = _run(state, None, lambda own: own.apply(lambda text: text.replace("admin@", "ci@")))

    assert stack.named("own").inputs["clusterIdentifier"] == "c"


@pytest.mark.parametrize("output", ["kubeconfig", "provider_kubeconfig"])
def test_a_provider_that_precedes_the_cilium_release_gets_an_identifier(output):
    def program():
        plane = declare_control_plane()
        kubernetes.Provider("own", kubeconfig=getattr(plane, output))
        oxide.CiliumRelease("cilium", {"control_plane": plane})

    assert testing.run(program).named("own").inputs["clusterIdentifier"] == "c"


def test_a_provider_that_is_a_child_of_the_cluster_gets_an_identifier():
    def program():
        cluster = _cluster()
        child = pulumi.ResourceOptions(parent=cluster)
        kubernetes.Provider("own", kubeconfig=cluster.kubeconfig, opts=child)

    assert testing.run(program).named("own").inputs["clusterIdentifier"] == "c"


def test_each_provider_gets_the_name_of_its_own_cluster():
    def program():
        planes = {name: compose(name) for name in "ab"}
        for name, plane in planes.items():
            kubernetes.Provider(f"of-{name}", kubeconfig=plane.kubeconfig)

    stack = testing.run(program)

    assert [stack.named(f"of-{name}").inputs["clusterIdentifier"] for name in "ab"] == ["a", "b"]


@pytest.mark.parametrize(
    "kubeconfig_of",
    [
        lambda _: OTHER_CLUSTERS,
        lambda _: pulumi.Output.secret(OTHER_CLUSTERS),
        lambda own: own.apply(lambda _: OTHER_CLUSTERS),
    ],
    ids=["plain", "output", "after this cluster"],
)
def test_a_provider_of_another_cluster_is_left_alone(state, previous, kubeconfig_of):
    stack = _run(state, {"kubeconfig": previous}, kubeconfig_of)

    assert "clusterIdentifier" not in stack.named("own").inputs
    assert stack.named("own").inputs["kubeconfig"] == OTHER_CLUSTERS
    assert stack.warnings == []


def test_an_existing_provider_gets_its_identifier_in_silence(state, current):
    stack = _run(state, {"kubeconfig": current})

    assert stack.named("own").inputs["clusterIdentifier"] == "c"
    assert stack.warnings == []


@pytest.mark.parametrize(
    ("recorded", "given", "expected"),
    [(None, None, "c"), (None, "mine", "mine"), ("c", "mine", None), ("mine", None, None)],
)
def test_the_identifier_and_the_address_never_change_together(
    state, previous, recorded, given, expected
):
    identifier = {"clusterIdentifier": recorded} if recorded else {}
    stack = _run(state, {"kubeconfig": previous, **identifier}, cluster_identifier=given)
    provider = stack.named("own")

    assert provider.inputs.get("clusterIdentifier") == expected
    assert provider.inputs["kubeconfig"] == previous
    assert provider.secret_inputs == {"kubeconfig"}
    assert "c-cp-api" in provider.dependencies
    assert "`pulumi up` once more" in stack.warnings[0]


def test_a_provider_with_its_identifier_gets_the_new_address(state, previous, current):
    stack = _run(state, {"kubeconfig": previous, "clusterIdentifier": "c"})

    assert stack.named("own").inputs["kubeconfig"] == current
    assert stack.warnings == []


def test_a_provider_that_comes_from_another_cluster_is_switched(state, current):
    stack = _run(state, {"kubeconfig": OTHER_CLUSTERS, "clusterIdentifier": "other"})

    assert stack.named("own").inputs["kubeconfig"] == current
    assert stack.named("own").inputs["clusterIdentifier"] == "c"


@pytest.mark.parametrize("has_identifier", [False, True])
def test_a_provider_that_oxide_cannot_see_holds_the_kubeconfig_until_it_has_an_identifier(
    state, previous, current, has_identifier
):
    def program():
        _record(state, "my:index:Platform$oxide:index:ControlPlane", "c-cp", kubeconfig=previous)
        identifier = {"clusterIdentifier": "c"} if has_identifier else {}
        _record(state, KUBERNETES_PROVIDER, "own", kubeconfig=previous, **identifier)
        inside = pulumi.ResourceOptions(parent=pulumi.ComponentResource("my:index:Platform", "p"))
        plane = compose(plane={"count": 3}, plane_options=inside)
        kubernetes.Provider("own", kubeconfig=plane.kubeconfig, opts=inside)

    stack = testing.run(program)

    assert stack.named("own").inputs["kubeconfig"] == (current if has_identifier else previous)
    assert len(stack.warnings) == (0 if has_identifier else 1)


def test_a_program_without_a_provider_of_its_own_does_not_read_the_state(monkeypatch):
    monkeypatch.setattr(provider_guard, "recorded_state", None)

    testing.run(lambda: (_cluster(), compose("b")))


@pytest.mark.parametrize("user", ["admin@", "ci@"])
def test_a_provider_in_an_apply_is_guarded(state, previous, user):
    def declare(text: str) -> None:
        kubernetes.Provider("own", kubeconfig=text.replace("admin@", user))
        kubernetes.Provider("other", kubeconfig=OTHER_CLUSTERS)

    def program():
        _record(state, KUBERNETES_PROVIDER, "own", kubeconfig=previous)
        _cluster().kubeconfig.apply(declare)

    stack = testing.run(program)

    assert stack.named("own").inputs["clusterIdentifier"] == "c"
    assert stack.named("own").inputs["kubeconfig"] == previous
    assert "clusterIdentifier" not in stack.named("other").inputs


def _in_component(state, previous, *, has_identifier, generation=1, recorded_generation=1):
    def program():
        plane_path = "my:index:Platform$oxide:index:ControlPlane"
        _record(state, plane_path, "c-cp", provider_kubeconfig=previous)
        identity = {"cluster_name": "c", "generation": recorded_generation}
        _record(state, "oxide:index:ClusterIdentity", "c-identity", **identity)
        identifier = {"clusterIdentifier": "c"} if has_identifier else {}
        _record(state, KUBERNETES_PROVIDER, "own", kubeconfig=previous, **identifier)
        inside = pulumi.ResourceOptions(parent=pulumi.ComponentResource("my:index:Platform", "p"))
        plane = compose(plane={"credentials": {"generation": generation}}, plane_options=inside)
        kubernetes.Provider("own", kubeconfig=plane.provider_kubeconfig, opts=inside)

    return testing.run(program)


@pytest.mark.parametrize("has_identifier", [False, True])
def test_the_provider_kubeconfig_is_held_only_for_the_program(state, previous, has_identifier):
    stack = _in_component(state, previous, has_identifier=has_identifier)

    providers = stack.of_type(KUBERNETES_PROVIDER)
    assert len(providers) > 1
    holders = [item.name for item in providers if item.inputs["kubeconfig"] == previous]
    assert holders == ([] if has_identifier else ["own"])
    assert len(stack.warnings) == (0 if has_identifier else 1)


def test_a_provider_without_an_identifier_stops_a_rotation_before_it_is_recorded(
    state, previous, monkeypatch
):
    registered = []
    new_resource = testing.Mocks.new_resource

    def recording(mocks, args):
        registered.append(args.typ)
        return new_resource(mocks, args)

    monkeypatch.setattr(testing.Mocks, "new_resource", recording)

    with pytest.raises(pulumi.RunError, match=r"cannot start.*provider own.*with generation 1"):
        _in_component(state, previous, has_identifier=False, generation=2)

    assert "oxide:index:ControlPlane" in registered
    assert not {"oxide:index:ClusterIdentity", "oxide:index:Authorities"} & set(registered)


@pytest.mark.parametrize(("has_identifier", "recorded"), [(True, 1), (False, 2)])
def test_a_rotation_starts_with_an_identifier_and_continues_without(
    state, previous, has_identifier, recorded
):
    stack = _in_component(
        state, previous, has_identifier=has_identifier, generation=2, recorded_generation=recorded
    )

    assert stack.of_type("oxide:index:Authorities")
