"""Every component takes keywords, or one dictionary."""

import pulumi
import pytest

import oxide_components as oxide
from tests.support.composed_cluster import ADMINS, declare_control_plane
from tests.support.failed_program import program_failure
from tests.support.recording import JOIN, record

pytestmark = pytest.mark.usefixtures("offline")

COMPONENTS = [
    "Cluster",
    "Network",
    "Firewall",
    "Image",
    "TalosSecrets",
    "ControlPlane",
    "WorkerPool",
    "CiliumRelease",
]


def _with_keywords(component, name, **arguments):
    return component(name, **arguments)


def _with_dictionary(component, name, **arguments):
    return component(name, arguments)


def _composed(call):
    plane = call(
        oxide.ControlPlane,
        "cp",
        network=call(oxide.Network, "network", pod_cidr="10.0.128.0/17"),
        image=call(oxide.Image, "image", extensions=["siderolabs/iscsi-tools"]),
        firewall=call(oxide.Firewall, "firewall", admin_cidrs=ADMINS),
        secrets=call(oxide.TalosSecrets, "secrets", secrets_file=None),
        cluster_name="c",
        count=1,
    )
    call(oxide.WorkerPool, "worker", control_plane=plane, count=2, labels={"tier": "web"})
    call(oxide.CiliumRelease, "cilium", control_plane=plane, hubble="ui")


def _whole(call):
    cluster = call(oxide.Cluster, "c", admin_cidrs=ADMINS, control_planes=1, workers=1)
    call(oxide.WorkerPool, "batch", join=cluster.join, count=1)


def _declared(program):
    return {resource.urn: resource.inputs for resource in record(program).registrations}


def _server_names(program):
    resources = record(program).registrations
    return [one.inputs["name"] for one in resources if one.type == "hcloud:index/server:Server"]


@pytest.mark.parametrize("program", [_composed, _whole])
def test_keywords_and_a_dictionary_declare_the_same(program):
    with_keywords = _declared(lambda: program(_with_keywords))

    assert with_keywords == _declared(lambda: program(_with_dictionary))
    assert sum("Server::" in urn for urn in with_keywords) == 3


@pytest.mark.parametrize("name", COMPONENTS)
def test_keywords_beside_a_dictionary_are_rejected(name):
    (line,), created = program_failure(lambda: getattr(oxide, name)("one", {"a": 1}, count=1))

    assert line.startswith(f"{name} one: `args` cannot be combined with keywords (count)")
    assert created == []


def test_keywords_beside_the_stacks_settings_lead_to_overrides():
    def program():
        oxide.Cluster("c", oxide.ClusterConfig.of("c", {"admin_cidrs": ADMINS}), workers=3)

    (line,), created = program_failure(program)

    assert line.endswith("(workers); pass them as load_config(overrides={...})")
    assert created == []


def test_opts_protect_and_after_are_valid_beside_a_dictionary():
    def program():
        first = pulumi.ComponentResource("own:index:First", "first")
        options = pulumi.ResourceOptions()
        parts = {
            "secrets": oxide.TalosSecrets("secrets", {}, opts=options, protect=True),
            "firewall": oxide.Firewall("firewall", {"admin_cidrs": ADMINS}),
        }
        args = {**parts, "cluster_name": "c", "count": 1, "deletion_protection": False}
        plane = oxide.ControlPlane("cp", args, protect=True, after=[first])
        oxide.CiliumRelease(name="cilium", args={"control_plane": plane}, opts=options)

    protected = [one.type for one in record(program).registrations if one.protect]

    assert sorted(protected) == [
        "hcloud:index/primaryIp:PrimaryIp",
        "talos:machine/secrets:Secrets",
    ]


@pytest.mark.parametrize(
    ("declare", "component", "server"),
    [
        (lambda args: oxide.WorkerPool("a", **args), "a", "c-a-1"),
        (lambda args: oxide.WorkerPool(name="a", **args), "a", "c-a-1"),
        (lambda args: oxide.WorkerPool(name="a", args=args), "a", "c-a-1"),
        (lambda args: oxide.WorkerPool(name="a", args={**args, "name": "b"}), "a", "c-b-1"),
        (lambda args: oxide.WorkerPool("a", name="b", **args), "a", "c-b-1"),
    ],
)
def test_name_is_the_pools_only_after_the_components_name(declare, component, server):
    pools = []

    def program():
        plane = declare_control_plane()
        pools.append(declare({"control_plane": plane, "count": 1}))
        oxide.CiliumRelease("cilium", control_plane=plane)

    assert sorted(_server_names(program)) == sorted(["c-cp-1", server])
    assert pools[0].pulumi_resource_name == component


def test_a_pool_without_a_name_is_rejected():
    (line,), _ = program_failure(lambda: oxide.WorkerPool(join=JOIN, count=1))

    assert line.startswith("WorkerPool: pass a name first")


def test_a_misspelled_keyword_gets_the_right_one():
    def program():
        oxide.CiliumRelease("cilium", control_plane=declare_control_plane(), huble="ui")

    lines, created = program_failure(program)

    assert "did you mean hubble?" in lines[-1]
    assert created == []
