"""
The program as a whole: which resources a stack consists of, and how it ends on a bad configuration.
"""

import asyncio
import json
import re
import runpy
from functools import cache
from pathlib import Path
from typing import Any

import pulumi
import pytest
from pulumi.runtime import settings as runtime
from pulumi.runtime.stack import run_pulumi_func

from oxide_components.components.cluster import Cluster
from oxide_components.engine.resource import with_own_provider
from oxide_components.programs.languages import package_schema
from tests.support import ROOT
from tests.support.recording import Recorder, prepare, record, resolve
from tests.support.stack_values import raw

GOLDEN = ROOT / "tests" / "golden"

TOPOLOGIES: dict[str, dict[str, str]] = {
    "default": {},
    "single": {"controlPlanes": "1", "workers": "0"},
    "load-balancer": {
        "api.loadBalancer": "public",
        "api.allowPublic": "true",
        "workers": "1",
        "network.rdns": "{name}.example.com",
    },
    "private": {
        "network.publicNodes": "none",
        "adminCidrs": "",
        "api.loadBalancer": "private",
        "network.natGateway": "10.0.2.2",
        "workers": "1",
    },
    "pools": {
        "workers": "1",
        "workerPools": '[{"name": "db", "count": 2, "serverType": "cax21"}, {"name": "empty", "count": 0}]',
    },
}


def _configure(settings: dict[str, str]) -> None:
    values = raw({"clusterName": "demo", "adminCidrs": '["203.0.113.7/32"]', **settings})
    pulumi.runtime.set_all_config({f"oxide:{key}": value for key, value in values.items()})


def _run(settings: dict[str, str], folder: Path = ROOT) -> Recorder:
    _configure(settings)

    def build() -> None:
        runpy.run_path(str(folder / "__main__.py"), run_name="__main__")

    return record(build)


@cache
def _default_stack() -> Recorder:
    return _run({})


@pytest.fixture(autouse=True)
def _leave_no_traces(monkeypatch: pytest.MonkeyPatch, no_hetzner: None) -> None:
    monkeypatch.setattr("signal.signal", lambda *_: None)
    # Do not use a real account, and do not send the fake token to Hetzner.
    monkeypatch.delenv("HCLOUD_TOKEN", raising=False)


@pytest.mark.parametrize("topology", TOPOLOGIES)
def test_the_urns_of_a_stack_match_the_golden_file(topology: str) -> None:
    """
    A changed URN replaces a resource in users' clusters.

    It needs an alias in the same commit as the changed golden file. Under mocks, each URN starts
    with the stack's own type; the rest matches a real stack.
    """
    urns = sorted(
        resource.urn.split("::", 2)[2] for resource in _run(TOPOLOGIES[topology]).registrations
    )

    golden = GOLDEN / f"urns-{topology}.txt"
    assert urns == golden.read_text().splitlines()


def test_the_template_and_the_checkout_declare_the_same_urns() -> None:
    checkout = _default_stack()
    template = _run({}, ROOT / "template")

    assert {resource.urn for resource in template.registrations} == {
        resource.urn for resource in checkout.registrations
    }


def test_disabling_placement_groups_ungroups_servers_and_deletes_nothing() -> None:
    spread = _default_stack()
    ungrouped = _run({"placementGroups": "false"})

    assert {resource.urn for resource in ungrouped.registrations} == {
        resource.urn for resource in spread.registrations
    }
    for recorder, has_group in ((spread, True), (ungrouped, False)):
        servers = recorder.of_type("hcloud:index/server:Server")
        assert ["placementGroupId" in server.inputs for server in servers] == [has_group] * 5
        assert all("placementGroupId" in server.ignore_changes for server in servers)


def test_scaling_workers_adds_resources_and_changes_only_the_roster() -> None:
    def inputs(workers: int) -> dict[str, Any]:
        registrations = _run({"workers": str(workers)}).registrations
        # A new history is stored without an update.
        return {entry.urn: {**entry.inputs, "history": None} for entry in registrations}

    two = inputs(2)
    five = inputs(5)

    changed = {urn.rsplit("::", 1)[-1] for urn in two if five[urn] != two[urn]}
    # These have the list of nodes, which is needed to remove the new nodes cleanly later.
    # These get the names of the nodes, but are not updated for them.
    informed = {"cluster-running-versions", "cluster-cilium-rollout", "cluster-addons-rollout"}
    assert changed == {"cluster-cp-roster", *informed}
    # A server, its deletion, the node on it and the node's config, three times.
    assert len(five.keys() - two.keys()) == 12


def test_deleted_with_is_set_only_where_the_owner_deletes_the_resource() -> None:
    """`deleted_with` on anything that Hetzner bills would leave it behind after a destroy."""
    registrations = _default_stack().registrations
    types_with_deletion = {
        resource.type
        for resource in registrations
        if resource.deleted_with == f"{resource.name}-deletion"
    }
    deleted_with = {
        resource.type: resource.deleted_with
        for resource in registrations
        if resource.deleted_with not in ("", f"{resource.name}-deletion")
    }

    # Their `Deletion` deletes them at Hetzner.
    assert types_with_deletion == {
        "hcloud:index/server:Server",
        "hcloud:index/placementGroup:PlacementGroup",
    }
    assert deleted_with == {
        # The engine passes it down to the component's children: the release and the policy.
        "oxide:index:CiliumRelease": "cluster-identity",
        # Hetzner deletes them with it.
        "hcloud:index/networkSubnet:NetworkSubnet": "cluster-network",
    }


def test_subnets_in_an_existing_network_are_deleted_explicitly() -> None:
    registrations = _run({"network.id": "17"}).registrations

    subnets = [resource for resource in registrations if resource.type.endswith(":NetworkSubnet")]
    assert len(subnets) == 2
    assert not any(resource.deleted_with for resource in subnets)


def test_deletion_protection_covers_only_the_permanent_resources() -> None:
    protected = {
        resource.name
        for resource in _default_stack().registrations
        if resource.protect and resource.custom
    }

    assert protected == {
        "cluster-identity",
        "cluster-network",
        "cluster-secrets",
        "cluster-cp-1-ipv4",
        # It is deleted first, so that all unprotected resources wait for it.
        "cluster-destroy-guard",
    }
    assert not any(
        resource.protect for resource in _run({"deletionProtection": "false"}).registrations
    )


def test_the_identity_records_how_pods_are_routed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HCLOUD_TOKEN", "planted")

    def recorded(settings: dict[str, str]) -> object:
        (identity,) = (
            resource
            for resource in _run(settings).registrations
            if resource.name == "cluster-identity"
        )
        return identity.inputs["routing_mode"]

    native = {
        "cilium.routingMode": "native",
        "network.cidr": "10.0.0.0/16",
        "addons": '{"cloudController": true}',
    }
    assert recorded({}) == "tunnel"
    assert recorded(native) == "native"


def test_everything_waits_for_the_identity_so_that_its_rejection_comes_first() -> None:
    recorder = _default_stack()
    first = next(
        resource.type
        for resource in recorder.registrations
        if resource.custom and "provider" not in resource.type
    )

    assert first == "oxide:index:ClusterIdentity"
    for name in ("network", "secrets", "firewall-control-plane", "cp-1-ipv4"):
        resources = [
            resource
            for resource in recorder.registrations
            if resource.name == f"cluster-{name}" and resource.custom
        ]
        assert "cluster-identity" in resources[0].dependencies, name


def test_a_bad_configuration_ends_the_program_before_any_resource(monkeypatch) -> None:
    monkeypatch.setattr("oxide_components.engine.own_process.owns_process", lambda: True)
    recorder = prepare()
    _configure({"controlPlanes": "2", "podCidr": "10.0.0.0/16", "wrokers": "3"})

    with pytest.raises(SystemExit) as ended:
        runpy.run_path(str(ROOT / "__main__.py"), run_name="__main__")

    # This exit code tells Pulumi's host that the error was already reported.
    assert ended.value.code == 32
    assert recorder.registrations == []


def test_the_components_accept_firewall_rules_that_the_settings_allow() -> None:
    rules = [
        {"protocol": "tcp", "port": 50000, "sourceCidrs": ["::/0"]},
        {"protocol": "icmp", "direction": "out", "destinationCidrs": ["0.0.0.0/0"]},
        {"protocol": "udp", "port": "any", "role": "worker", "sourceCidrs": ["192.0.2.1"]},
    ]
    recorder = _run(
        {
            "adminCidrs": '["0.0.0.0/0"]',
            "api.allowPublic": "true",
            "firewall.rules": json.dumps(rules),
            "talos.patches.all": '[{"machine": {"time": {"servers": ["10.0.2.2"]}}}]',
        }
    )

    assert len(recorder.named("cluster-firewall-worker").inputs["rules"]) == 6


def test_credentials_are_exported_only_as_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    exported: dict[str, Any] = {}
    monkeypatch.setattr(pulumi, "export", exported.__setitem__)
    _run({})

    component = package_schema("0")["resources"]["oxide:index:Cluster"]
    # Programs in other languages do not get `whatNext`, whose commands are specific to this
    # program.
    assert exported.keys() - {"whatNext"} == component["properties"].keys() - {"providerKubeconfig"}
    assert component["properties"]["providerKubeconfig"]["secret"]
    secrets = {"kubeconfig", "talosconfig", "join"}
    for name in secrets:
        assert resolve(pulumi.Output.from_input(exported[name]))[1], name
    planted = re.compile("planted|c2VjcmV0LWtleQ|cGxhbnRlZC1rZXk")
    for name in exported.keys() - secrets:
        assert not planted.search(str(resolve(pulumi.Output.from_input(exported[name]))[0])), name


def test_a_pool_of_another_program_joins_through_the_stack_outputs() -> None:
    text = (ROOT / "docs" / "components.md").read_text().partition("## Add a worker pool")[2]
    example = text.partition("```python\n")[2].partition("```")[0]

    recorder = record(lambda: exec(compile(example, "components.md", "exec"), {}))  # noqa: S102

    # No resource that the cluster's own program has already created.
    assert {resource.type for resource in recorder.registrations} == {
        "pulumi:providers:oxide",
        "oxide:index:WorkerPool",
        "oxide:index:ConfigCheck",
        "oxide:index:Deletion",
        "oxide:index:Roster",
        "oxide:index:RunningKubernetes",
        "oxide:index:ReplacedWorkers",
        "oxide:index:Node",
        "oxide:index:NodeConfig",
        "hcloud:index/placementGroup:PlacementGroup",
        "hcloud:index/server:Server",
    }
    server = recorder.named("batch-1", "hcloud:index/server:Server")
    assert server.inputs["name"] == "demo-batch-1"
    assert server.inputs["networks"] == [{"subnetId": "12-10.0.1.0/24"}]
    assert (server.inputs["image"], server.inputs["firewallIds"]) == ("4711", [79])
    (config, _) = (args for token, args in recorder.invokes if "getConfiguration" in token)
    assert config["machineSecrets"]["trustdinfo"] == {"token": "planted-trustd-token"}
    # Previews show the new resources, and credentials stay secret.
    assert "userData" in server.secret_inputs
    assert "name" not in server.secret_inputs


ADDONS = {"addons": '{"cloudController": true, "csi": true, "metricsServer": true}'}


@cache
def _with_addons() -> Recorder:
    values = {"clusterName": "demo", "adminCidrs": '["203.0.113.7/32"]', **ADDONS}
    pulumi.runtime.set_all_config(
        {"hcloud:token": "planted", **{f"oxide:{key}": value for key, value in values.items()}}
    )
    return record(lambda: runpy.run_path(str(ROOT / "__main__.py"), run_name="__main__"))


def _waits_for(recorder: Recorder, name: str) -> set[str]:
    """
    Names of a resource's transitive dependencies. A component and its main child share one name.
    """
    edges: dict[str, set[str]] = {}
    for resource in recorder.registrations:
        edges.setdefault(resource.name, set()).update(resource.dependencies)
    dependencies: set[str] = set()
    todo = [name]
    while todo:
        for other in edges.get(todo.pop(), set()) - dependencies:
            dependencies.add(other)
            todo.append(other)
    return dependencies


def test_the_cloud_controller_comes_before_cilium_and_the_other_addons_after_the_nodes() -> None:
    recorder = _with_addons()

    assert "cluster-cloud-controller" in _waits_for(recorder, "cluster-cilium")
    for name in ("cluster-csi", "cluster-metrics-server"):
        assert "cluster-cloud-nodes" in _waits_for(recorder, name)
    # The nodes carry the names of their servers.
    (node,) = (
        resource
        for resource in recorder.of_type("oxide:index:Node")
        if resource.name == "cluster-cp-1"
    )
    assert "cluster-certificate-approver-rollout" in node.dependencies


def test_cloud_cleanup_is_deleted_after_the_servers_and_before_the_subnets() -> None:
    recorder = _with_addons()
    servers = [resource.name for resource in recorder.of_type("hcloud:index/server:Server")]

    assert len(servers) == 5
    for name in servers:
        assert "cluster-cloud-cleanup" in _waits_for(recorder, name), name
    kept = {"cluster-network-control", "cluster-network-worker", "cluster-identity"}
    assert kept <= _waits_for(recorder, "cluster-cloud-cleanup")
    # With `deleted_with` set to the identity, a destroy would skip it.
    assert recorder.named("cluster-cloud-cleanup").deleted_with == ""


def test_a_destroy_deletes_all_servers_at_once() -> None:
    """
    The engine deletes in batches, by the longest dependency path of each resource
    (`ScheduleDeletes`).
    """
    steps: dict[str, int] = {}
    server_steps = set()
    for resource in _default_stack().registrations:
        needed = {resource.parent, *resource.dependencies} - {resource.name}
        step = 1 + max((steps.get(name, 0) for name in needed), default=0)
        steps[resource.name] = max(step, steps.get(resource.name, 0))
        if resource.type == "hcloud:index/server:Server":
            server_steps.add(step)

    assert len(server_steps) == 1


def test_kubernetes_objects_are_deleted_with_the_cluster() -> None:
    deleted_with_cluster = {
        resource.name
        for resource in _with_addons().registrations
        if resource.deleted_with == "cluster-identity"
    }

    # The engine passes it down to the components' children.
    assert deleted_with_cluster >= {
        *("cluster-hcloud", "cluster-cloud-controller", "cluster-csi", "cluster-metrics-server"),
        *("cluster-certificate-approver-deployment", "cluster-cilium"),
    }


def test_a_missing_token_is_an_error_that_names_the_setting(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv("HCLOUD_TOKEN", raising=False)
    with pytest.raises(pulumi.RunError, match=r"^no Hetzner Cloud token: .* hcloud:token"):
        _run(ADDONS)


def test_two_clusters_of_one_program_share_nothing() -> None:
    def build() -> None:
        Cluster("one", {"workers": 1, "admin_cidrs": ["203.0.113.7/32"]})
        args = {"cluster_name": "second", "workers": 0, "cilium": {"hubble": "ui"}}
        Cluster(
            "two", {**args, "worker_pools": [{"name": "db", "count": 1, "server_type": "cx43"}]}
        )

    pulumi.runtime.set_all_config({})
    registered = record(build).registrations

    urns = [resource.urn for resource in registered]
    assert len(set(urns)) == len(urns)
    assert {resource.name for resource in registered if resource.type == "oxide:index:Cluster"} == {
        "one",
        "two",
    }
    # The stack and the plugin's provider exist only once.
    per_cluster = [
        resource
        for resource in registered
        if not resource.type.startswith("pulumi:") or "kubernetes" in resource.type
    ]
    assert all(resource.name.startswith(("one", "two")) for resource in per_cluster)
    servers = {
        resource.inputs["name"]: resource.inputs
        for resource in registered
        if resource.type.endswith(":Server")
    }
    assert {"one-cp-1", "one-worker-1", "second-cp-3", "second-db-1"} <= servers.keys()
    assert servers["second-db-1"]["serverType"] == "cx43"


def test_invalid_cluster_arguments_are_one_error_without_config_commands() -> None:
    with pytest.raises(pulumi.RunError) as raised:
        Cluster("one", {"wokers": 3, "cilium": {"version": "v1.19"}, "control_planes": 2})

    assert str(raised.value).splitlines()[1:] == [
        "  Cluster one:wokers: 3 is set for a key that does not exist; did you mean workers?",
        "  Cluster one:cilium.version: v1.19 is not a full version; write 1.19.12",
        "  Cluster one:control_planes: 2 is even, so etcd tolerates no more failures than with one control plane fewer; use 1 or 3",
        "  Cluster one:cilium.version: 1.19.12 is tested with Kubernetes 1.32 to 1.35 and not with 1.36; set cilium.version to 1.20.6, or set rollout.untested_versions to true",
    ]


def test_none_arguments_count_as_unset_and_helm_values_are_secret() -> None:
    args = {
        "cluster_name": None,
        "talos_version": None,
        "admin_cidrs": ["203.0.113.7/32"],
        "cilium": {"values": {"password": "planted"}},
    }
    recorder = record(lambda: Cluster("one", args))

    assert recorder.named("one-identity").inputs["cluster_name"] == "one"
    assert "values" in recorder.named("one-cilium", "kubernetes:helm.sh/v3:Release").secret_inputs


def test_a_cluster_respects_depends_on() -> None:
    def build() -> None:
        gateway = pulumi.CustomResource("test:index:Gateway", "nat", {})
        first = pulumi.ResourceOptions(depends_on=[gateway])
        Cluster("one", {"admin_cidrs": ["203.0.113.7/32"]}, first)

    assert "nat" in record(build).named("one-identity").dependencies


def test_the_sdk_finds_a_request_to_wait_for_at_the_end_of_a_program() -> None:
    """
    Without one, it scans all outputs after each response, which dominates the run time with a
    hundred nodes.
    """
    rpcs = []

    def program() -> None:
        with_own_provider("cluster", None)
        rpcs.extend(runtime._get_rpc_manager().rpcs)

    prepare()
    asyncio.get_event_loop().run_until_complete(run_pulumi_func(program))

    assert rpcs


@pytest.mark.slow
def test_a_worker_adds_few_outputs_to_a_program(monkeypatch: pytest.MonkeyPatch) -> None:
    """
    The SDK creates an output for each entry of each value in `Output.all`, which took seconds with
    a hundred nodes.
    """
    tracked = []
    track = pulumi.Output._track
    monkeypatch.setattr(pulumi.Output, "_track", lambda output: (tracked.append(1), track(output)))

    def outputs(workers: int) -> int:
        tracked.clear()
        _run({"workers": str(workers)})
        return len(tracked)

    # The first program of a process has a few more.
    outputs(2)

    assert (outputs(5) - outputs(2)) / 3 < 240
