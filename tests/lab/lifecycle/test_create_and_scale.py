"""
A cluster's lifecycle with the real engine: create, no-op update, inspect, scale up, destroy.

The tests build on each other.
"""

import base64
import gzip
import json
import re
from typing import Any
from urllib.parse import urlsplit

import pyrage
import pytest
import yaml

from lab.instance import Lab
from lab.program import copy_program
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import credentials
from oxide_components.clients.kubernetes.nodes import CORDONED
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.nodes.connection import issued_kubeconfig
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.facts.versions import (
    DEFAULT_CILIUM_VERSION,
    DEFAULT_KUBERNETES_VERSION,
    DEFAULT_TALOS_VERSION,
)
from oxide_components.engine.compression import PACKED
from oxide_components.engine.shared_credentials import CREDENTIALS
from tests.lab.helpers.stacks import NODE, SERVER, TRACEBACK, Stack, ready_rows, run_shell
from tests.support import ROOT, recipes
from tests.support.documented_commands import run_order, runnable
from tests.support.fakes.servers import vault
from tests.support.sdk import SDK_LABELS_FRAMES

NODES = ["prod-cp-1", "prod-cp-2", "prod-cp-3", "prod-worker-1", "prod-worker-2"]
VOLUME: dict[str, Any] = {
    "apiVersion": "v1",
    "kind": "PersistentVolume",
    "metadata": {"name": "data"},
    "spec": {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "10Gi"},
        "csi": {"driver": "csi.hetzner.cloud", "volumeHandle": "1001"},
    },
}
OVERRIDES = """\
import pulumi
import pulumi_hcloud as hcloud

# Its ID is unknown in the first preview.
seed = hcloud.PlacementGroup("seed", type="spread").id
token = pulumi.Output.secret(seed.apply(lambda number: f"planted-token-{number}"))
overrides = {
    "admin_cidrs": [seed.apply(lambda _: "127.0.0.0/9")],
    "deletion_protection": False,
    "talos": {"patches": {"control_planes": [{"machine": {"env": {"TOKEN": token}}}]}},
}
"""


@pytest.fixture(scope="module")
def stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """
    The cluster of a new stack in a checkout, created with the commands of Oxide's first releases.
    """
    home = tmp_path_factory.mktemp("checkout")
    project = home / "oxide"
    project.mkdir()
    copy_program(project)
    settings = {
        **{"hcloud:endpoint": lab.endpoint, "cilium.chart": "./lab/charts/cilium"},
        # Avoid the public IP lookup, and let the last test destroy the cluster.
        **{"adminCidrs[0]": "127.0.0.0/8", "deletionProtection": "false"},
    }
    for_the_lab = " ".join(f"'--plaintext={key}={value}'" for key, value in settings.items())
    script = f"""
        pulumi stack init prod
        pulumi config set-all --path {for_the_lab}
        pulumi config set --secret hcloud:token
        pulumi up
        eval "$(bin/oxide access)"
        kubectl get nodes
    """
    process = run_shell(lab, project, script, lab.token)
    stack = Stack(lab, project, "prod")
    stack.log += process.stdout
    assert process.returncode == 0, stack.log
    # With the passphrase, every further command would spend a second deriving the key.
    stack.ok("stack", "change-secrets-provider", vault.KEY)
    assert ready_rows(process.stdout) == len(NODES)
    modes = {file.stat().st_mode & 0o777 for file in (home / ".oxide").rglob("*config")}
    assert modes == {0o600}
    return stack


def test_every_node_is_ready_at_the_configured_version(stack: Stack) -> None:
    assert stack.ready_nodes() == NODES
    versions = {n["status"]["nodeInfo"]["kubeletVersion"] for n in stack.nodes().values()}
    assert versions == {f"v{DEFAULT_KUBERNETES_VERSION}"}


def test_nodes_use_private_addresses_among_themselves(stack: Stack) -> None:
    addresses = {
        name: [a["address"] for a in node["status"]["addresses"] if a["type"] == "InternalIP"]
        for name, node in stack.nodes().items()
    }

    assert addresses["prod-cp-1"] == ["10.0.0.11"]
    assert addresses["prod-cp-3"] == ["10.0.0.13"]
    assert all(a[0].startswith("10.0.1.") for n, a in addresses.items() if "worker" in n)


def test_cilium_is_a_deployed_release_that_goes_through_kubeprism(stack: Stack) -> None:
    # Helm's own record, read without helm, which `make up` does not install.
    stored = stack.kubectl("get", "secrets", "-A", "-l", "owner=helm", "-o", "json")
    (secret,) = json.loads(stored)["items"]
    encoded = base64.b64decode(secret["data"]["release"])
    release = json.loads(gzip.decompress(base64.b64decode(encoded)))
    values = release["config"]

    assert (release["name"], release["info"]["status"]) == ("cilium", "deployed")
    assert release["namespace"] == "kube-system"
    assert values["k8sServiceHost"] == "localhost"
    assert values["k8sServicePort"] == 7445
    assert values["kubeProxyReplacement"] is True


def test_pod_traffic_and_system_disks_are_encrypted_by_default(stack: Stack) -> None:
    cilium = stack.kubectl("-n", "kube-system", "get", "configmap", "cilium-config", "-o", "yaml")

    assert 'enable-wireguard: "true"' in cilium
    for node in stack.nodes():
        assert stack.oxide("config", node).stdout.count("provider: luks2") == 2


def test_a_network_policy_denies_pods_the_metadata_address(stack: Stack) -> None:
    (policy,) = json.loads(stack.kubectl("get", "ciliumclusterwidenetworkpolicies", "-o", "json"))[
        "items"
    ]

    assert policy["spec"]["egressDeny"] == [{"toCIDR": ["169.254.169.254/32"]}]
    assert policy["spec"]["enableDefaultDeny"]["egress"] is False


def test_etcd_has_one_member_per_control_plane_on_private_addresses(stack: Stack) -> None:
    members = stack.talosctl("-n", "10.0.0.12", "etcd", "members")

    for index in (1, 2, 3):
        assert f"prod-cp-{index}" in members
        assert f"https://10.0.0.1{index}:2380" in members


def test_every_context_of_the_kubeconfig_works(stack: Stack) -> None:
    contexts = stack.kubectl("config", "get-contexts", "-o", "name").split()

    assert contexts == ["admin@prod", "admin@prod-cp-1", "admin@prod-cp-2", "admin@prod-cp-3"]
    for context in contexts:
        assert stack.kubectl("--context", context, "get", "--raw", "/readyz") == "ok"


def test_the_api_accepts_the_kubeconfig_that_a_repair_issues_from_the_machine_config(
    stack: Stack, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", stack.env["PATH"])
    outputs = stack.outputs()
    address = urlsplit(outputs["endpoint"]).hostname
    endpoints = [Endpoint(name=NODES[0], private_address="10.0.0.11", public_address=address)]
    with Talosctl(outputs["talosconfig"]) as talosctl:
        config = TalosNode(talosctl, NODES[0], "10.0.0.11", endpoints).config()

    kubeconfig = issued_kubeconfig(config, endpoints, stack.name)

    assert [node.name for node in KubernetesApi(kubeconfig).list_nodes()] == NODES


def test_outputs_name_every_node(stack: Stack) -> None:
    outputs = stack.outputs()

    assert [node["name"] for node in outputs["nodes"]] == NODES
    assert set(outputs["nodes"][0]) == {"name", "role", "pool", "privateAddress", "publicAddress"}
    assert outputs["endpoint"] == f"https://{outputs['nodes'][0]['publicAddress']}:6443"
    assert outputs["versions"] == {
        "talos": DEFAULT_TALOS_VERSION,
        "kubernetes": DEFAULT_KUBERNETES_VERSION,
        "cilium": DEFAULT_CILIUM_VERSION,
    }


def test_a_refresh_finds_no_drift_and_a_second_up_changes_nothing(stack: Stack) -> None:
    stack.ok("refresh", "--yes", "--skip-preview")

    assert stack.up().changes == {}


def test_a_node_is_refreshed_and_updated_without_credentials_in_its_state(
    stack: Stack,
) -> None:
    stack.kubectl("annotate", "node", "prod-worker-2", f"{CORDONED}=true")
    stack.kubectl("cordon", "prod-worker-2")
    stack.ok("refresh", "--yes", "--skip-preview")
    targets = [f"--target=**:{kind}::cluster-worker-2" for kind in ("Node", "NodeConfig")]
    run = stack.ok("up", "--yes", "--skip-preview", *targets)
    rows = [r for r in stack.resources() if r["type"] in (NODE, "oxide:index:NodeConfig")]

    assert run.changes == {"updated": 1}
    assert "unschedulable" not in stack.nodes()["prod-worker-2"]["spec"]
    assert len(rows) == 10
    assert all(CREDENTIALS.isdisjoint({**row["inputs"], **row["outputs"]}) for row in rows)


def test_no_changed_setting_replaces_or_updates_a_server(stack: Stack) -> None:
    changes = {
        "talosVersion": "v1.15.0",
        "kubernetesVersion": "1.36.7",
        "talos.patches.all": '[{"machine": {"sysctls": {"vm.max_map_count": "262144"}}}]',
        "controlPlaneServerType": "cx43",
    }
    for key, value in changes.items():
        stack.set(key, value)
    try:
        planned = stack.planned()
    finally:
        for key in changes:
            stack.unset(key)

    # All nodes are updated: three control planes get a new type, and two workers the other changes.
    assert planned["update", NODE] == len(NODES)
    assert [step for step in planned if step[1] == SERVER] == []


def test_a_changed_identity_is_rejected_in_the_preview_with_the_fix(stack: Stack) -> None:
    stack.set("podCidr", "10.8.0.0/16")
    try:
        run = stack.run("preview")
    finally:
        stack.unset("podCidr")

    assert run.code != 0
    assert "oxide:podCidr: 10.0.16.0/20 cannot become 10.8.0.0/16" in run.text
    assert "second cluster" in run.text
    frame = r"/(pulumi|asyncio)/\S+\.py:\d+" if SDK_LABELS_FRAMES else r"\.py:\d+"
    assert not re.search(frame, run.text), "Pulumi has appended a stack trace"
    assert TRACEBACK not in run.text


def test_five_workers_add_exactly_three_servers_and_their_nodes(stack: Stack) -> None:
    before = {r["urn"]: r.get("id") for r in stack.resources()}
    stack.set("workers", "5")
    planned = run_shell(stack.lab, stack.project, "bin/oxide plan --json --detailed-exitcode")
    stack.log += planned.stdout
    run = stack.up()
    after = {r["urn"]: r.get("id") for r in stack.resources()}

    added = sorted(urn.rsplit("::", 1)[-1] for urn in after.keys() - before.keys())
    # A server, the node on it, the node's config, and the server's deletion.
    ends = ("", "", "", "-deletion")
    assert added == sorted(f"cluster-worker-{i}{end}" for i in (3, 4, 5) for end in ends)
    assert {urn: after.get(urn) for urn in before} == before
    # The roster has the list of nodes.
    assert run.changes == {"created": 12, "updated": 1}
    assert len(stack.ready_nodes()) == 8
    # The plan predicted this.
    steps = [(step["node"], step["effect"]) for step in json.loads(planned.stdout)["nodes"]]
    assert planned.returncode == 2
    assert steps == [(f"prod-worker-{i}", "created") for i in (3, 4, 5)]


def test_talosctl_reaches_no_node_unless_one_is_named(stack: Stack) -> None:
    with pytest.raises(AssertionError, match="nodes are not set"):
        stack.talosctl("service")


def test_a_log_is_read_through_talos_as_documented(stack: Stack) -> None:
    listed = stack.talosctl("-n", "10.0.0.11", "containers", "--namespace", "cri")
    (node, container), *_ = re.findall(r"^(\S+) .*└─ (\S+:kube-apiserver\S*)", listed, re.MULTILINE)

    assert "apiserver" in stack.talosctl("-n", node, "logs", "--namespace", "cri", container)


def test_replacing_the_kubeconfig_changes_no_server_or_node(stack: Stack) -> None:
    before = stack.outputs()["kubeconfig"]
    run = stack.ok(
        *("up", "--yes", "--skip-preview"),
        *("--replace", "**talos:cluster/kubeconfig:Kubeconfig::*"),
    )

    after = credentials(stack.outputs()["kubeconfig"])
    assert after.client_certificate != credentials(before).client_certificate
    assert after.certificate_authority == credentials(before).certificate_authority
    # Only the Kubernetes provider gets the new kubeconfig. Servers and nodes are unchanged.
    assert run.changes == {"replaced": 1, "updated": 1}


def test_documented_commands_work_as_printed(stack: Stack) -> None:
    settings = stack.project / "Pulumi.prod.yaml"
    saved = settings.read_text()
    stack.kubectl("create", "namespace", "storage")
    stack.apply(VOLUME)
    (stack.project.parent / "registry.yaml").write_text(_patch("talos.md", "RegistryAuthConfig"))
    (stack.project / "tailscale.yaml").write_text(_patch("access.md", "ExtensionServiceConfig"))
    placeholders = {
        "<your address>": "127.0.0.1",
        "age1...": str(pyrage.x25519.Identity.generate().to_public()),
        "NAME": VOLUME["metadata"]["name"],
    }
    places = runnable()
    failures = []
    for command in sorted(places, key=run_order):
        script = command
        for placeholder, value in placeholders.items():
            script = script.replace(placeholder, value)
        process = run_shell(stack.lab, stack.project, script)
        if process.returncode or re.search(f"{TRACEBACK}|Flag .* deprecated", process.stdout):
            failures.append(
                f"{places[command]}: {command}: {process.returncode}\n{process.stdout[-600:]}"
            )
    settings.write_text(saved)

    assert not failures, "\n".join(failures)


def test_a_program_with_overrides_still_follows_the_stack(stack: Stack) -> None:
    program = stack.project / "__main__.py"
    text = program.read_text().replace("load_config()", "load_config(overrides=overrides)")
    program.write_text(OVERRIDES + text)
    stack.set("workers", 6)

    plan = stack.oxide("plan", "--json")
    run = stack.up()
    config = stack.oxide("config", "prod-cp-1")
    diagnosis = " ".join(stack.diagnose().stdout.split())
    stack.log += plan.stdout + config.stdout + diagnosis

    steps = {step["node"]: step["effect"] for step in json.loads(plan.stdout)["nodes"]}
    assert steps.pop("prod-worker-6") == "created"
    assert list(steps) == NODES[:3]
    assert "oxide:adminCidrs: is ignored" in plan.stdout
    assert "oxide:adminCidrs: is ignored" in run.text
    assert len(stack.ready_nodes()) == 9
    assert stack.outputs()["adminCidrs"] == ["127.0.0.0/9"]
    assert re.search(r"env:\n.*'\[secret\]'", config.stdout), config.stderr
    assert "set overrides.deletion_protection to true" in diagnosis
    assert "pulumi config set talosVersion" in diagnosis
    assert "planted-token" not in stack.log + stack.state()


def test_no_secret_is_in_the_state_or_in_anything_that_was_printed(stack: Stack) -> None:
    plain = json.loads(stack.state(plain=True))
    secrets = _cluster_secrets(plain) | {"Hetzner's token": stack.lab.token}
    verbose = stack.run(
        "preview", "--diff", "--show-sames", "--show-replacement-steps", "--show-config"
    )
    stored = "\n".join(
        file.read_text(errors="replace")
        for file in (stack.lab.state_dir / "pulumi").rglob("*.json*")
    )

    assert len(secrets) >= 15
    for where, text in (("output", stack.log + verbose.text), ("state", stored + stack.state())):
        for name, value in secrets.items():
            assert value not in text, f"{name} stands in plain text in the {where}"


def test_destroy_without_any_flag_leaves_nothing_at_hetzner(stack: Stack) -> None:
    run = stack.ok("destroy", "--yes")

    assert stack.cloud_objects() == {}
    assert stack.cloud.servers.get_all() == [] or all(
        not s.name.startswith("prod-") for s in stack.cloud.servers.get_all()
    )
    assert TRACEBACK not in run.text


def test_no_command_printed_a_traceback(stack: Stack) -> None:
    assert TRACEBACK not in stack.log


def _patch(page: str, kind: str) -> str:
    blocks = recipes.code((ROOT / "docs" / page).read_text(), "yaml")
    (patch,) = (block for block in blocks if kind in block)
    return patch


def _cluster_secrets(plain: dict[str, Any]) -> dict[str, str]:
    """
    The cluster's real secrets by name, out of the decrypted state: whole values and the bodies of
    keys.
    """
    resources = plain["deployment"]["resources"]
    (secrets,) = (r for r in resources if r["type"] == "talos:machine/secrets:Secrets")
    outputs = {name: _reveal(value) for name, value in secrets["outputs"].items()}
    by_name: dict[str, str] = {}

    def collect(path: str, value: Any) -> None:
        if isinstance(value, dict):
            for key, entry in value.items():
                collect(f"{path}.{key}", entry)
        elif isinstance(value, str) and re.search(r"(key|token|secret|Secret)$", path):
            by_name[path] = value
            decoded = _decoded(value)
            if "PRIVATE KEY" in decoded:
                by_name[f"{path} (PEM)"] = decoded.splitlines()[2]

    collect("secrets", outputs)
    (stack,) = (r for r in resources if r["type"] == "pulumi:pulumi:Stack")
    kubeconfig = yaml.safe_load(_reveal(stack["outputs"]["kubeconfig"]))
    by_name["kubeconfig key"] = kubeconfig["users"][0]["user"]["client-key-data"]
    talosconfig = yaml.safe_load(_reveal(stack["outputs"]["talosconfig"]))
    by_name["talosconfig key"] = next(iter(talosconfig["contexts"].values()))["key"]
    # Unpack these values, or the secrets above would not be found in them.
    packed = {
        f"{key} of {resource['urn']}": text
        for resource in resources
        for key, value in resource.get("inputs", {}).items()
        if isinstance(text := _reveal(value), str) and text.startswith(PACKED)
    }
    assert packed
    return by_name | packed


def _reveal(value: Any) -> Any:
    if isinstance(value, dict):
        if "plaintext" in value:
            return _reveal(json.loads(value["plaintext"]))
        return {key: _reveal(entry) for key, entry in value.items()}
    return value


def _decoded(value: str) -> str:
    try:
        return base64.b64decode(value, validate=True).decode("ascii")
    except ValueError:
        return ""
