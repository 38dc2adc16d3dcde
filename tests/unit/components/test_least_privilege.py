"""What the firewalls, roles and pods of a cluster with all add-ons allow."""

import pulumi
import pytest
import yaml

from oxide_components import Cluster
from oxide_components.cluster.addons.metadata_policy import metadata_rules
from tests.support.composed_cluster import compose
from tests.support.failed_program import program_failure
from tests.support.output_arguments import wrapped_arguments
from tests.support.pod_security import missing_restrictions
from tests.support.recording import record, skip_hetzner_checks

RBAC = "kubernetes:rbac.authorization.k8s.io/v1"
ADMINS = ["203.0.113.7/32"]
ANYWHERE = ["0.0.0.0/0", "::/0"]
METADATA_ACCESS = [{"namespace": "shop", "labels": {"app": "agent"}}]
AUTOSCALER = "cluster-autoscaler"
APPROVER = "kubelet-serving-cert-approver"


@pytest.fixture(scope="module")
def declared():
    args = wrapped_arguments(lambda value: value)
    args["admin_cidrs"] = ADMINS
    outbound = [rule for rule in args["firewall"]["rules"] if rule.get("direction") == "out"]
    ping = {"protocol": "icmp", "direction": "out", "destination_cidrs": ["198.51.100.0/24"]}
    args["firewall"] = {"rules": [*outbound, ping], "metadata_access": METADATA_ACCESS}
    with pytest.MonkeyPatch.context() as patch:
        skip_hetzner_checks(patch)
        patch.setenv("HCLOUD_TOKEN", "planted")
        return record(lambda: Cluster("c", args))


def _firewall(declared, role):
    firewalls = declared.of_type("hcloud:index/firewall:Firewall")
    return next(firewall for firewall in firewalls if firewall.inputs["labels"]["role"] == role)


def _objects(declared, *types):
    return [resource.inputs for type_ in types for resource in declared.of_type(type_)]


def _pods(declared):
    (backup,) = _objects(declared, "kubernetes:batch/v1:CronJob")
    pods = {"backup": backup["spec"]["jobTemplate"]["spec"]["template"]["spec"]}
    for deployment in _objects(declared, "kubernetes:apps/v1:Deployment"):
        pods[deployment["metadata"]["name"]] = deployment["spec"]["template"]["spec"]
    return pods


def _writable(role):
    """The verbs other than reads, by resource and the names to which they are limited."""
    return {
        " ".join([resource, *rule.get("resourceNames", ())]): verbs
        for rule in role["rules"]
        for resource in rule["resources"]
        if (verbs := set(rule["verbs"]) - {"get", "list", "watch"})
    }


@pytest.mark.parametrize(
    ("role", "allowed"),
    [
        ("control-plane", [("6443", ADMINS), ("50000", ADMINS)]),
        ("worker", [("50000", ADMINS), ("80", ANYWHERE), ("443", ANYWHERE)]),
    ],
)
def test_the_internet_reaches_only_the_web_ports_of_workers(declared, role, allowed):
    inbound = [
        rule for rule in _firewall(declared, role).inputs["rules"] if rule["direction"] == "in"
    ]

    assert [(rule["port"], rule["sourceIps"]) for rule in inbound] == allowed


def test_an_outbound_rule_allows_only_its_destinations(declared):
    rules = _firewall(declared, "worker").inputs["rules"]
    (ping,) = (rule for rule in rules if rule["protocol"] == "icmp")

    assert ping["destinationIps"] == ["198.51.100.0/24"]


def test_each_server_has_the_firewall_of_its_role(declared):
    servers = _objects(declared, "hcloud:index/server:Server")

    assert len(servers) == 3
    for server in servers:
        assert server["firewallIds"] == [int(_firewall(declared, server["labels"]["role"]).id)]


def test_autoscaled_servers_get_the_firewall_of_workers(declared):
    (container,) = _pods(declared)[AUTOSCALER]["containers"]

    assert {"name": "HCLOUD_FIREWALL", "value": _firewall(declared, "worker").id} in container[
        "env"
    ]


@pytest.mark.usefixtures("offline")
def test_an_output_that_resolves_to_the_whole_internet_is_refused_for_the_apis():
    def program():
        compose(firewall={"admin_cidrs": pulumi.Output.from_input(ANYWHERE)})

    (_, problem), created = program_failure(program)

    assert "admin_cidrs: 0.0.0.0/0" in problem
    assert "c-firewall-control-plane" not in created


def test_every_rule_that_blocks_the_metadata_service_becomes_a_policy(declared):
    policies = _objects(declared, "kubernetes:cilium.io/v2:CiliumClusterwideNetworkPolicy")
    policies.sort(key=lambda policy: policy["metadata"]["name"])

    assert len(policies) == 2
    assert [policy["spec"] for policy in policies] == metadata_rules(METADATA_ACCESS)


def test_no_role_gives_access_to_secrets(declared):
    roles = _objects(declared, f"{RBAC}:Role", f"{RBAC}:ClusterRole")
    resources = {name for role in roles for rule in role["rules"] for name in rule["resources"]}

    assert "nodes" in resources
    assert not resources & {"*", "secrets", "nodes/proxy", "pods/exec"}


def test_roles_allow_only_the_writes_that_their_add_on_needs(declared):
    roles = _objects(declared, f"{RBAC}:Role", f"{RBAC}:ClusterRole")

    assert {(role["kind"], role["metadata"]["name"]): _writable(role) for role in roles} == {
        ("ClusterRole", APPROVER): {
            "certificatesigningrequests/approval": {"update"},
            "signers kubernetes.io/kubelet-serving": {"approve"},
            "subjectaccessreviews": {"create"},
            "events": {"create", "patch"},
        },
        ("ClusterRole", AUTOSCALER): {
            "events": {"create", "patch"},
            "endpoints": {"create", "patch"},
            "pods/eviction": {"create"},
            "pods/status": {"update"},
            "nodes": {"update"},
        },
        ("Role", AUTOSCALER): {
            "configmaps": {"create"},
            "configmaps cluster-autoscaler-status": {"delete", "update"},
            "leases": {"create"},
            "leases cluster-autoscaler": {"update"},
        },
    }


def test_each_role_is_bound_only_to_the_service_account_of_its_add_on(declared):
    bindings = _objects(declared, f"{RBAC}:RoleBinding", f"{RBAC}:ClusterRoleBinding")

    assert len(bindings) == 3
    for binding in bindings:
        account = {"name": binding["roleRef"]["name"], "namespace": "kube-system"}
        assert binding["subjects"] == [{"kind": "ServiceAccount", **account}]


@pytest.mark.parametrize("name", [AUTOSCALER, APPROVER, "backup"])
def test_the_pods_of_add_ons_are_unprivileged(declared, name):
    assert missing_restrictions(_pods(declared)[name]) == []


def test_the_backup_job_may_only_take_etcd_snapshots(declared):
    (account,) = _objects(declared, "kubernetes:talos.dev/v1alpha1:ServiceAccount")

    assert account["spec"] == {"roles": ["os:etcd:backup"]}
    assert _pods(declared)["backup"]["automountServiceAccountToken"] is False


def test_talos_grants_pods_only_the_backup_role_and_only_in_kube_system(declared):
    patches = {patch for _, args in declared.invokes for patch in args.get("configPatches", ())}
    (patch,) = (patch for patch in patches if "kubernetesTalosAPIAccess" in patch)

    assert yaml.safe_load(patch)["machine"]["features"]["kubernetesTalosAPIAccess"] == {
        "enabled": True,
        "allowedRoles": ["os:etcd:backup"],
        "allowedKubernetesNamespaces": ["kube-system"],
    }
