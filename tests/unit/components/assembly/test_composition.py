"""A cluster that is composed of the components: its wiring, and the arguments that it rejects."""

import re
from collections import Counter
from collections.abc import Iterator
from functools import partial
from itertools import permutations
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
import pytest
from pulumi.runtime.stack import massage

import oxide_components as oxide
from oxide_components.cluster.hetzner.deletion import DeletionProps
from oxide_components.engine.properties import load
from oxide_components.provider.hetzner.deletion_resource import DeletionLifeCycle
from oxide_components.settings.component_arguments import POOL_SETTINGS, all_arguments
from oxide_components.settings.schema.declaration import settings_of
from oxide_components.settings.schema.settings import Settings
from scripts import spec_types
from tests.support import recording
from tests.support.composed_cluster import ADMINS, compose, declare_control_plane
from tests.support.failed_program import program_failure
from tests.support.recording import (
    Recorder,
    record,
    resolve,
)

pytestmark = pytest.mark.usefixtures("offline")

PATCH = "machine: {sysctls: {vm.swappiness: '1'}}"
SERVER = "hcloud:index/server:Server"


def _comparable(recorder: Recorder) -> Counter[str]:
    """Return each custom resource with its options and inputs, without the ids of the mocks."""
    # A resource that `Cluster` names `c-x` is named `c-cp-x` in a composed cluster.
    shared = {resource.name for resource in recorder.registrations if "Operations$" in resource.urn}
    shared = {name for name in shared if not re.fullmatch(r"c-\w+-\d", name)} | {"c-cp-oxide"}

    def name(text: str) -> str:
        return text.replace("c-cp-", "c-") if text in shared else text

    def text(resource: recording.Registration) -> str:
        options = (
            resource.protect,
            resource.ignore_changes,
            name(resource.deleted_with),
            resource.secret_inputs,
        )
        ignored_keys = ("server_urn", "is_composed", "settings_form")
        inputs = {
            key: value for key, value in sorted(resource.inputs.items()) if key not in ignored_keys
        }
        dependencies = sorted(map(name, resource.dependencies))
        if "c-network-worker" in dependencies:
            # The network implies it.
            dependencies = [other for other in dependencies if other != "c-identity"]
        return f"{resource.type} {name(resource.name)} {options[:3]} {sorted(options[3])} {dependencies} {inputs}"

    return Counter(text(resource) for resource in recorder.registrations if resource.custom)


def test_a_composed_cluster_has_the_resources_inputs_and_order_of_a_cluster() -> None:
    pool = {"count": 1, "server_type": "cax21", "labels": {"tier": "db"}}
    shared = {"addons": {"cloud_controller": True}, "rollout": {"max_unavailable": 2}}
    cluster_args: Any = {
        **shared,
        "admin_cidrs": ADMINS,
        "workers": 2,
        "worker_pools": [{"name": "db", **pool}],
        "control_plane_server_type": "cx43",
        "talos_version": "v1.13.9",
        "kubernetes_version": "1.35.4",
        "network": {"ipv6": False},
        "firewall": {"worker_ports": [443]},
        "talos": {"extensions": ["siderolabs/iscsi-tools"], "patches": {"all": [PATCH]}},
        "cilium": {"encryption": "ipsec"},
    }
    specs = {
        "network": {"ipv6": False},
        "firewall": {"worker_ingress_ports": [443]},
        "image": {"talos_version": "v1.13.9", "extensions": ["siderolabs/iscsi-tools"]},
        "plane": {
            **shared,
            "count": 3,
            "server_type": "cx43",
            "kubernetes_version": "1.35.4",
            "cluster_config_patches": [PATCH],
        },
        "pools": {"worker": {"count": 2}, "db": pool},
        "cilium": {"encryption": "ipsec"},
    }
    expected = _comparable(record(lambda: oxide.Cluster("c", cluster_args)))
    composed = _comparable(record(lambda: compose(**specs)))

    assert len(expected) > 60
    assert sorted(composed - expected) == sorted(expected - composed) == []


def test_every_setting_is_an_argument_of_one_component() -> None:
    def leaves(kind: Any, prefix: str) -> Iterator[str]:
        for setting in settings_of(kind):
            path = f"{prefix}{setting.key}"
            yield from leaves(setting.type, f"{path}.") if setting.members else [path]

    paths = [*POOL_SETTINGS, *(argument.path for argument in all_arguments())]
    names = [(argument.component, argument.name) for argument in all_arguments()]
    uncovered = [
        path for path in leaves(Settings, "") if not any(map(f"{path}.".startswith, paths))
    ]

    assert uncovered == []
    assert len(names) == len(set(names))
    assert spec_types.spec_types() == spec_types.MODULE.read_text(), (
        "run `.venv/bin/python -m scripts.settings_reference`"
    )


def test_one_message_names_the_problems_of_all_components() -> None:
    (head, *problems), created = program_failure(
        lambda: compose(
            network={"pod_cidr": "pods"},
            firewall={"admin_cidrs": ["0.0.0.0/0"]},
            secrets={"contract": "v1.13"},
            plane={"count": 2, "talos_version": "v1.14.8", "image": "talos"},
            pools={"worker": {"cout": 2}, "db": {"count": pulumi.Output.from_input(1)}},
            cilium={"hubble": "all"},
        )
    )
    text = "\n".join(problems)

    assert head == f"The configuration has {len(problems)} problems:"
    for expected in (
        "Network c-network:pod_cidr: pods ",
        "Firewall c-firewall:admin_cidrs: 0.0.0.0/0 .*Firewall.allow_public_api",
        "TalosSecrets c-secrets:contract: the argument does not exist; use .*secrets_file",
        "ControlPlane c-cp:count: 2 is even",
        "ControlPlane c-cp:talos_version: .* pass it to the Image",
        "ControlPlane c-cp:image: the argument has the type str",
        "WorkerPool c-worker:cout: .* did you mean count",
        "WorkerPool c-db:count: an Output is not supported here",
        "CiliumRelease c-cilium:hubble: all ",
    ):
        assert re.search(f"^{expected}", text, re.MULTILINE), f"{expected}\n{text}"
    assert created == []


@pytest.mark.parametrize(
    ("specs", "problem"),
    [
        ({"plane": {"firewall": None}}, "ControlPlane c-cp:firewall: the argument is missing"),
        ({"plane": {"network": "10.0.0.0/8"}}, "c-cp:network: the argument has the type str"),
        ({"plane": {"backup": 3}, "secrets": {"secrets_file": "x"}}, "c-cp:backup: 3 "),
        ({"plane": {"rollout": {"workers_generation": 2}}}, "set generation in the WorkerPool"),
        ({"plane": {"backup": {"secrets_file": "x"}}}, "set secrets_file in the TalosSecrets"),
        ({"plane": {"talos": {"extensions": []}}}, "pass it to the Image as extensions"),
        ({"plane": {"api": {"allow_public": True}}}, "pass it to the Firewall as allow_public_api"),
        ({"plane": {"api": "public"}}, "c-cp:api: the argument is not a plain mapping"),
        ({"plane": {"api": {"load_balancer": "x"}}}, "c-cp:api.load_balancer: x is not a"),
        (
            {"plane": {"talos": {"disk_encrytion": True}}},
            "did you mean ControlPlane.disk_encryption",
        ),
        (
            {"plane": {"talos": {"patches": {"all": []}}, "cluster_config_patches": []}},
            "c-cp:talos.patches.all: the argument is also given as cluster_config_patches",
        ),
        (
            {"pools": {"db": {"count": 1, "skip_nodes": []}}},
            "pass it to the ControlPlane, in rollout",
        ),
        ({"pools": {"cp": {"count": 1}}}, "WorkerPool c-cp:name: cp is reserved"),
        (
            {"pools": {"worker": {"count": 1}, "b": {"count": 1, "name": "worker"}}},
            "WorkerPool c-b:name: worker ",
        ),
        (
            {"network": {"public_nodes": "none", "nat_gateway": "10.0.0.2"}},
            "firewall: the argument has no effect",
        ),
    ],
)
def test_an_invalid_component_argument_is_rejected(specs: dict[str, Any], problem: str) -> None:
    lines, _ = program_failure(lambda: compose(**specs))

    assert problem in "\n".join(lines)


@pytest.mark.parametrize(
    ("specs", "problem"),
    [
        ({"network": {"cluster_name": "c"}}, "Network c-network:cluster_name: .* ControlPlane$"),
        (
            {"network": {"cluster_name": "c", "pod_cidr": "10.8.0.0/16"}},
            "Network c-network:cluster_name: .* ControlPlane$",
        ),
        ({"firewall": {"cluster_name": "c"}}, "Firewall c-firewall:cluster_name: .* remove it"),
        (
            {"secrets": {"cluster_name": "c"}},
            "TalosSecrets c-secrets:cluster_name: .* ControlPlane$",
        ),
        ({"plane": {"subnet_id": "1"}}, "ControlPlane c-cp:subnet_id: .* does not exist"),
        ({"cilium": {"kubeconfig": "x"}}, "CiliumRelease c-cilium:kubeconfig: .* does not exist"),
    ],
)
def test_a_key_that_the_component_does_not_have_is_one_problem(
    specs: dict[str, Any], problem: str
) -> None:
    (_, line), _ = program_failure(lambda: compose(**specs))

    assert re.match(problem, line), line


def test_talos_and_api_can_be_nested() -> None:
    flat = {"disk_encryption": True, "config_patches": [PATCH], "load_balancer": "private"}
    nested = {
        "talos": {"disk_encryption": True, "patches": {"control_planes": [PATCH]}},
        "api": {"load_balancer": "private"},
    }
    plain, from_flat, from_nested = (
        _comparable(record(lambda: compose(plane=args)))  # noqa: B023
        for args in ({}, flat, nested)
    )

    assert plain != from_flat == from_nested


def test_all_components_need_the_same_hetzner_project() -> None:
    def program() -> None:
        plane = declare_control_plane()
        other = pulumi.ResourceOptions(providers=[hcloud.Provider("other")])
        oxide.WorkerPool("far", {"control_plane": plane, "count": 1}, other)
        oxide.CiliumRelease("cilium", {"control_plane": plane})

    (_, line), _ = program_failure(program)

    assert "the hcloud provider differs from that of WorkerPool far" in line


def test_an_incomplete_cluster_fails_the_program_and_creates_nothing() -> None:
    (line,), created = program_failure(declare_control_plane)

    assert "is not part of a complete cluster" in line
    assert created == []


@pytest.mark.parametrize("blocks", [False, True], ids=["directly", "after a blocking call"])
def test_a_pool_after_cilium_stops_the_update_before_the_roster_removes_its_workers(
    blocks: bool,
) -> None:
    def program() -> None:
        plane = compose()
        if blocks:
            hcloud.get_images(with_selector="os=talos")
        oxide.WorkerPool("late", {"control_plane": plane, "count": 1})

    (line,), created = program_failure(program)

    assert line.startswith("WorkerPool late is declared after the CiliumRelease")
    assert not [name for name in created if name.endswith("roster")]


def test_a_program_can_reuse_its_arguments_for_the_next_pool() -> None:
    def program() -> None:
        plane = declare_control_plane()
        args: Any = {"control_plane": plane, "count": 2, "without": []}
        oxide.WorkerPool("db", args)
        args["count"] = 3
        args["without"].append(1)
        oxide.WorkerPool("web", args)
        oxide.CiliumRelease("cilium", {"control_plane": plane})

    servers = sorted(server.inputs["name"] for server in record(program).of_type(SERVER))

    assert servers == ["c-cp-1", "c-db-1", "c-db-2", "c-web-2", "c-web-3"]


def test_renaming_cilium_or_the_image_deletes_nothing() -> None:
    """A new resource would adopt the release or snapshot, and the old one would then delete it."""

    def resources(name: str) -> dict[str, recording.Registration]:
        access: Any = {"metadata_access": [{"namespace": "csi", "labels": {"app": "csi"}}]}

        def program() -> None:
            plane = declare_control_plane(image_name=name)
            oxide.CiliumRelease(name, {"control_plane": plane, **access})

        return {
            resource.urn: resource for resource in record(program).registrations if resource.custom
        }

    before = resources("old")

    assert before.keys() == resources("new").keys()
    # A new parent changes the URNs.
    retained = sorted(resource.name for resource in before.values() if resource.is_retained)
    assert retained == ["c-cilium", "c-cilium-metadata-policy"]


def test_a_pool_cannot_switch_between_control_plane_and_join() -> None:
    """Its servers would stay, while the roster of the old form wipes them."""

    def joined() -> None:
        oxide.WorkerPool("c-db", {"join": compose(pools={}).join, "name": "db", "count": 1})

    with_join, with_control_plane = (
        record(program).named("c-db-1-deletion")
        for program in (joined, lambda: compose(pools={"db": {"count": 1}}))
    )

    assert with_join.urn == with_control_plane.urn
    for olds, news in permutations((with_join, with_control_plane)):
        (refusal,) = _refusals(olds, news)
        assert "cannot switch between control_plane and join" in refusal
    assert (
        _refusals(with_join, with_join) == _refusals(with_control_plane, with_control_plane) == []
    )


def test_a_pool_cannot_get_a_new_name() -> None:
    """Its servers would stay, and be wiped as those of the old pool."""
    olds, news = (
        record(partial(_named_pool, name)).named("c-db-1-deletion") for name in ("db", "data")
    )
    (refusal,) = _refusals(olds, news)

    assert "c-db-1 cannot be renamed to c-data-1" in refusal


def _named_pool(name: str) -> None:
    compose(pools={"db": {"name": name, "count": 1}})


def _refusals(*deletions: recording.Registration) -> list[str]:
    olds, news = (load(DeletionProps, deletion.inputs) for deletion in deletions)
    return list(DeletionLifeCycle().check(olds, news))


def test_outputs_and_dependencies_work_before_the_cluster_is_complete() -> None:
    early: list[pulumi.Output[str]] = []

    def program() -> None:
        plane = declare_control_plane()
        early.append(plane.provider_kubeconfig)
        after = pulumi.ResourceOptions(depends_on=[plane])
        pool = oxide.WorkerPool("worker", {"control_plane": plane, "count": 1}, after)
        hcloud.Volume("data", size=10, server_id=pool.server_ids[0].apply(int))
        # A blocking call runs the event loop in the middle of the program.
        hcloud.get_images(with_selector="os=talos")
        with pytest.raises(pulumi.RunError, match="read it after you declare the CiliumRelease"):
            _ = plane.outputs
        oxide.CiliumRelease("cilium", {"control_plane": plane}, after)

    recorder = record(program)
    kubeconfig, is_secret = resolve(early[0])

    assert "admin@c" in kubeconfig
    assert is_secret
    assert recorder.named("data").dependencies == ["worker-1"]
    assert "c-cp-api" in recorder.named("worker-1", SERVER).dependencies


def test_an_exported_component_does_not_show_its_arguments() -> None:
    planes: list[oxide.ControlPlane] = []
    patches = ["machine: {env: {TOKEN: planted-in-a-patch}}"]
    record(lambda: planes.append(compose(plane={"config_patches": patches})))

    assert "planted-in-a-patch" not in str(massage(planes[0], []))


def test_two_composed_clusters_share_a_program_but_no_component() -> None:
    recorder = record(lambda: compose("a") and compose("b", pools={}))
    servers = sorted(server.inputs["name"] for server in recorder.of_type(SERVER))

    assert servers == ["a-cp-1", "a-worker-1", "b-cp-1"]
    assert len({resource.urn for resource in recorder.registrations}) == len(recorder.registrations)

    def sharing() -> None:
        spec: Any = compose("a").spec
        compose("b", plane={"secrets": spec["secrets"]})

    (_, line), _ = program_failure(sharing)
    assert "secrets: the argument is part of a different cluster" in line


def test_two_composed_clusters_cannot_both_have_the_name_of_the_stack() -> None:
    unnamed = {"cluster_name": None}
    (line,), _ = program_failure(
        lambda: compose("a", plane=unnamed) and compose("b", plane=unnamed)
    )

    assert line.startswith("ControlPlane b-cp:cluster_name: test is also the name of the cluster")


@pytest.mark.parametrize(
    "name",
    ["Network", "Firewall", "Image", "TalosSecrets", "ControlPlane", "WorkerPool", "CiliumRelease"],
)
def test_options_in_place_of_the_arguments_are_rejected(name: str) -> None:
    (line,), _ = program_failure(lambda: getattr(oxide, name)("one", pulumi.ResourceOptions()))

    assert line.startswith(f"{name} one: `args` has the type ResourceOptions")


@pytest.mark.parametrize(
    ("component", "args", "problems"),
    [
        (oxide.WorkerPool, {"cout": 1}, 2),
        (oxide.WorkerPool, {"join": {"name": "c"}, "count": -1}, 2),
        (oxide.CiliumRelease, {"hubble": "ui"}, 1),
    ],
)
def test_wrong_explicit_arguments_get_one_message(component: Any, args: Any, problems: int) -> None:
    (_, *lines), created = program_failure(lambda: component("one", args))

    assert len(lines) == problems, lines
    assert all(line.startswith(f"{component.__name__} one:") for line in lines)
    assert created == []


def test_control_planes_are_updated_first_then_workers_then_kubernetes() -> None:
    steps = ("oxide:index:Node", "oxide:index:KubernetesVersion")
    recorder = record(lambda: compose(plane={"count": 3}))
    order = [resource.name for resource in recorder.registrations if resource.type in steps]

    assert order == ["c-cp-1", "c-cp-2", "c-cp-3", "c-worker-1", "c-cp-kubernetes-version"]
