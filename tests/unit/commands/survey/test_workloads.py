"""Which Kubernetes objects `oxide diagnose` expects in the cluster."""

import pytest

from tests.support.fakes.commands.surveyed_cluster import PROVIDER
from tests.support.fakes.kubernetes.stored_objects import APPS, SYSTEM

POLICY = "CiliumClusterwideNetworkPolicy"
RELEASE = "kubernetes:helm.sh/v3:Release"
USERS_PROVIDER = "urn:pulumi:s::p::pulumi:providers:kubernetes::my-kubernetes::2"


@pytest.mark.parametrize(
    ("group", "kind", "collection"),
    [
        ("core/v1", "Secret", f"{SYSTEM}/secrets"),
        ("apps/v1", "Deployment", f"{APPS}/deployments"),
        ("cilium.io/v2", POLICY, "/apis/cilium.io/v2/policies"),
    ],
)
def test_an_object_outside_the_charts_is_reported_while_missing(demo, group, kind, collection):
    served = {"kind": POLICY, "name": "policies", "namespaced": False}
    demo.kubernetes.objects["/apis/cilium.io/v2"] = {"resources": [served]}
    metadata = {"name": "own", "namespace": "kube-system"}
    manifest = {"apiVersion": group.removeprefix("core/"), "kind": kind, "metadata": metadata}
    demo.record(f"kubernetes:{group}:{kind}", "own").update(manifest)

    assert demo.findings()[f"{kind} own"].startswith("problem: is missing")

    demo.kubernetes.add(collection, manifest)
    assert demo.findings() == {}


@pytest.mark.parametrize(
    ("parent", "provider"),
    [
        ("Cluster", USERS_PROVIDER),
        ("Cluster", PROVIDER.replace("demo-kubernetes", "demo-applications")),
        ("CiliumRelease", PROVIDER),
    ],
)
def test_a_users_release_below_a_component_is_not_an_addon(demo, parent, provider):
    demo.record(RELEASE, "shop")["name"] = "shop"
    release = demo.resources[-1]
    release.update(provider=provider, urn=release["urn"].replace("Cluster", parent))

    assert demo.findings() == {}


def test_a_standalone_cilium_with_the_users_provider_is_checked(demo):
    release = demo.resource("Release", "cilium")
    release.update(provider=USERS_PROVIDER, urn=release["urn"].replace("Cluster", "CiliumRelease"))
    del demo.kubernetes.objects[f"{APPS}/daemonsets/cilium"]

    assert demo.findings().keys() == {"DaemonSet cilium"}


def test_the_metadata_policy_of_a_cilium_release_is_reported_while_missing(demo):
    served = {"kind": POLICY, "name": "policies", "namespaced": False}
    demo.kubernetes.objects["/apis/cilium.io/v2"] = {"resources": [served]}
    manifest = {"apiVersion": "cilium.io/v2", "kind": POLICY, "metadata": {"name": "own"}}
    demo.record(f"kubernetes:cilium.io/v2:{POLICY}", "cilium-metadata-policy").update(manifest)
    policy = demo.resources[-1]
    policy["urn"] = policy["urn"].replace(":Cluster$", ":CiliumRelease$")

    assert demo.findings().keys() == {f"{POLICY} own"}
