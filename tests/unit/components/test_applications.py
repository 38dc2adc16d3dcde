"""`kubernetes_options` and `provider_kubeconfig`, under the mocks that users have."""

import pulumi
import pulumi_kubernetes as kubernetes
import pytest

import oxide_components as oxide
from oxide_components import testing
from oxide_components.clients.kubernetes.kubeconfig import credentials
from tests.support.composed_cluster import ADMINS, compose, declare_control_plane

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


def test_the_provider_uses_the_ready_control_plane_instead_of_the_hostname():
    ready = "https://192.0.2.2:6443"

    def program():
        cluster = _cluster(api_hostname="api.demo.test")
        kubernetes.core.v1.Namespace("shop", opts=cluster.kubernetes_options)
        pulumi.export("kubeconfig", cluster.provider_kubeconfig)

    stack = testing.run(program, mocks=testing.Mocks({"oxide:index:ApiGate": {"serving": ready}}))

    assert credentials(stack.outputs["kubeconfig"]).servers[0] == ready
    assert stack.named("c-applications").inputs["kubeconfig"] == stack.outputs["kubeconfig"]


def test_options_that_are_read_before_the_cilium_release_are_rejected():
    with pytest.raises(pulumi.RunError, match=r"`kubernetes_options` .* after you declare Cilium"):
        testing.run(lambda: declare_control_plane().kubernetes_options)


@pytest.mark.parametrize(("chart", "is_hidden"), [("cilium", True), ("myrepo/cilium", False)])
def test_the_users_helm_repositories_are_hidden_unless_a_chart_names_one(chart, is_hidden):
    stack = testing.run(lambda: _cluster(control_planes=1, cilium={"chart": chart}))

    (provider,) = stack.of_type(PROVIDER)
    assert ("helmReleaseSettings" in provider.inputs) == is_hidden
