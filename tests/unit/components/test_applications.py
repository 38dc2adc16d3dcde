"""`kubernetes_options` and `provider_kubeconfig`, under the mocks that users have."""

from types import SimpleNamespace

import pulumi
import pulumi_kubernetes as kubernetes
import pytest

import oxide_components as oxide
from oxide_components import testing
from oxide_components.clients.kubernetes.kubeconfig import credentials
from oxide_components.components import applications
from tests.support.composed_cluster import ADMINS, compose, declare_control_plane
from tests.support.kubeconfigs import RAW
from tests.support.states import program_state

PROVIDER = "pulumi:providers:kubernetes"


def _cluster(**arguments):
    return oxide.Cluster("c", {"admin_cidrs": ADMINS, "workers": 0, **arguments})


@pytest.mark.parametrize(("declare", "prefix"), [(_cluster, "c"), (compose, "c-cp")])
def test_objects_wait_for_the_whole_cluster_and_are_deleted_with_it(declare, prefix):
    def program():
        cluster = declare()
        cluster.kubernetes_options.protect = True
        kubernetes.core.v1.Namespace("shop", opts=cluster.kubernetes_options)

    stack = testing.run(program)
    shop = stack.named("shop")
    provider = stack.named(f"{prefix}-applications")

    assert shop.dependencies == [f"{prefix}-destroy-guard"]
    assert shop.deleted_with == f"{prefix}-identity"
    assert not shop.protect
    assert provider.inputs["clusterIdentifier"] == "c"
    assert "enablePatchForce" not in provider.inputs
    assert "kubeconfig" in provider.secret_inputs
    assert stack.warnings == []


@pytest.mark.parametrize("declare", [_cluster, compose])
def test_the_creation_of_objects_checks_for_an_unsettled_restore(declare):
    def program():
        (hook,) = declare().kubernetes_options.hooks.before_create
        assert hook.name.endswith("-unless-unsettled")
        assert hook.opts.on_dry_run

    testing.run(program)


def test_the_provider_uses_the_ready_control_plane_instead_of_the_hostname():
    ready = "https://192.0.2.2:6443"

    def program():
        cluster = _cluster(api_hostname="api.demo.test")
        kubernetes.core.v1.Namespace("shop", opts=cluster.kubernetes_options)
        pulumi.export("kubeconfig", cluster.provider_kubeconfig)

    stack = testing.run(program, mocks=testing.Mocks({"oxide:index:ApiGate": {"serving": ready}}))

    assert credentials(stack.outputs["kubeconfig"]).servers[0] == ready
    assert stack.named("c-applications").inputs["kubeconfig"] == stack.outputs["kubeconfig"]


def _provider_inputs(**options):
    def program():
        kubernetes.core.v1.Namespace("shop", opts=_cluster().kubernetes_options)

    return testing.run(program, **options).named("c-applications").inputs


def test_existing_objects_are_adopted_only_with_the_providers_variable(monkeypatch):
    assert "upsertExistingObjects" not in _provider_inputs()

    monkeypatch.setenv("PULUMI_K8S_UPSERT_EXISTING_OBJECTS", "true")
    assert _provider_inputs()["upsertExistingObjects"] == "true"


@pytest.fixture
def state(monkeypatch):
    """The stack's state, in a run that may ask the cluster."""
    resources = {}

    async def recorded_state():
        return program_state(resources)

    monkeypatch.setattr(applications, "is_offline", lambda: False)
    monkeypatch.setattr(applications, "recorded_state", recorded_state)
    return resources


@pytest.mark.usefixtures("state")
@pytest.mark.parametrize(("reason", "skips"), [(None, "true"), ("timed out", "false")])
def test_updates_are_not_skipped_while_no_api_server_is_ready(monkeypatch, reason, skips):
    api = SimpleNamespace(servers=["https://192.0.2.2:6443"], not_ready_reason=lambda _: reason)
    monkeypatch.setattr(applications, "KubernetesApi", lambda *_: api)
    mocks = testing.Mocks({"oxide:index:ApiGate": {"serving": api.servers[0]}})

    assert _provider_inputs(mocks=mocks)["skipUpdateUnreachable"] == skips


def test_only_a_provider_of_the_same_cluster_passes_on_its_identifier(state):
    for cluster in ("other", "c"):
        kubeconfig = RAW.replace("name: u", f"name: admin@{cluster}")
        outputs = {"kubeconfig": kubeconfig, "clusterIdentifier": f"id-of-{cluster}"}
        state[cluster] = {"type": PROVIDER, "outputs": outputs}

    assert _provider_inputs()["clusterIdentifier"] == "id-of-c"


def test_options_that_are_read_before_the_cilium_release_are_rejected():
    with pytest.raises(pulumi.RunError, match=r"`kubernetes_options` .* after you declare Cilium"):
        testing.run(lambda: declare_control_plane().kubernetes_options)


@pytest.mark.parametrize(("chart", "is_hidden"), [("cilium", True), ("myrepo/cilium", False)])
def test_the_users_helm_repositories_are_hidden_unless_a_chart_names_one(chart, is_hidden):
    stack = testing.run(lambda: _cluster(control_planes=1, cilium={"chart": chart}))

    (provider,) = stack.of_type(PROVIDER)
    assert ("helmReleaseSettings" in provider.inputs) == is_hidden
