"""The error messages, security facts and paths that the manual quotes match the code."""

import ast
import re
from functools import cache

import pytest

from oxide_components.cluster.nodes import journal
from oxide_components.common.facts import firewall_rules, hetzner_limits
from oxide_components.common.facts.naming import LABEL_KUBERNETES_ATTEMPT
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.safe_defaults import SAFE_DEFAULTS
from tests.support import ROOT

PACKAGE = ROOT / "oxide_components"
SECURITY = (ROOT / "SECURITY.md").read_text()
CONFIGURATION = (ROOT / "docs" / "configuration.md").read_text()
TROUBLESHOOTING = (ROOT / "docs" / "troubleshooting.md").read_text()

SYMPTOMS = [
    text
    for cell in re.findall(r"^\| (.+?) \|", TROUBLESHOOTING, re.MULTILINE)
    for text in re.findall(r"`(.+?)`", cell)
]

PRINTED_BY_OTHERS = {
    "the scheduler": ["didn't match pod topology spread constraints"],
    "the shell": ["cannot execute: required file not found", "bad interpreter"],
    "Pulumi": [
        "no stack selected",
        "passphrase must be set",
        "currently locked by",
        "Default provider for 'kubernetes' disabled",
        "Another update is currently in progress",
        "pending operations from previous deployment",
        "failed to load checkpoint",
        "because it is protected",
    ],
    "Pulumi's Kubernetes provider": [
        "failed to read resource state due to unreachable cluster",
        "failed to initialize completely",
        "has a problem: configured Kubernetes cluster is unreachable",
        "no cached repo found",
    ],
    "dill, which stores dynamic providers": ["co_lnotab"],
    "pip": ["requires a different Python"],
    "Helm": [
        "pending-upgrade",
        "cannot re-use a name",
        "another operation (install/upgrade/rollback) is in progress",
    ],
    "Hetzner's API": [
        "resource_limit_exceeded",
        "resource_unavailable",
        "placement_error",
        "rate_limit_exceeded",
        "uniqueness_error",
        "not_found",
        "nil pointer dereference",
    ],
    "Talos": [
        "failed to determine endpoints",
        "failed to download config from",
        "Waiting for time sync",
    ],
    "etcd": [
        "etcdserver: no leader",
        "etcdserver: request timed out",
        "database space exceeded",
        "NOSPACE",
    ],
    "containerd": ["cni plugin not initialized"],
    "Go": ["i/o timeout", "expired certificate", "exec format error"],
    "Kubernetes": [
        "localhost:8080 was refused",
        "Unauthorized",
        "already exists",
        'conflict with "pulumi-kubernetes',
        "Kubelet stopped posting node status",
        "CrashLoopBackOff",
        "DiskPressure",
        "SchedulingDisabled",
        "Insufficient cpu",
        "Insufficient memory",
        "node.cloudprovider.kubernetes.io/uninitialized",
        "violates PodSecurity",
        "failed calling webhook",
        "ImagePullBackOff",
        "Terminating",
        "Metrics API not available",
        "no storage class is set",
        "waiting for first consumer",
        "Waiting for detach",
        "Multi-Attach error",
        "exceed max volume count",
        "EXTERNAL-IP",
        "<pending>",
    ],
}
THIRD_PARTY_SYMPTOMS = {text for texts in PRINTED_BY_OTHERS.values() for text in texts}

NOT_CONTACTED = {
    "docs.hetzner.cloud",
    "kubernetes.io",
    "www.talos.dev",
    "docs.astral.sh",
    "json-schema.org",
    "fsn1.your-objectstorage.com",
}
"""Hosts that messages only show, as a link or an example."""


@cache
def _strings() -> str:
    """Return the product's string literals and launcher scripts, without docstrings."""
    texts = [file.read_text() for file in (ROOT / "template" / "bin").iterdir()]
    for file in PACKAGE.rglob("*.py"):
        nodes = list(ast.walk(ast.parse(file.read_text())))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        texts += [
            node.value
            for node in nodes
            if isinstance(node, ast.Constant)
            and isinstance(node.value, str)
            and node not in docstrings
        ]
    return "\n".join(texts)


def _is_printed(text: str) -> bool:
    # "..." stands for a name. A timeout's message gets its subject from the caller.
    parts = re.split(r" \.\.\. |(?<=^timed out waiting for) (?!\.)", text)
    return all(part in _strings() for part in parts)


def test_oxide_prints_every_symptom_that_no_other_tool_prints() -> None:
    oxide_symptoms = [text for text in SYMPTOMS if text not in THIRD_PARTY_SYMPTOMS]

    assert oxide_symptoms
    assert [text for text in oxide_symptoms if not _is_printed(text)] == []


def test_the_security_page_names_every_host_in_the_code() -> None:
    name = r"((?:[a-z0-9-]+\.)+[a-z]{2,})"
    urls = re.findall(rf"(?:https?|oci)://{name}", _strings())
    images = re.findall(rf"^{name}/[\w/-]+:v?\d", _strings(), re.MULTILINE)
    hosts = {host for host in (*urls, *images) if not host.endswith("example.com")}

    assert {"ipv4.icanhazip.com", "ghcr.io"} <= hosts
    assert [host for host in hosts - NOT_CONTACTED if f"`{host}`" not in SECURITY] == []


@pytest.mark.parametrize(
    ("role", "admin_ports", "public_ports"),
    [("controlPlane", {"6443", "50000"}, set()), ("worker", {"50000"}, {"80", "443"})],
)
def test_the_default_firewalls_open_only_the_documented_ports(
    role: str, admin_ports: set[str], public_ports: set[str]
) -> None:
    public = ClusterConfig.parse({}).firewall.worker_ports if role == "worker" else ()
    rules = firewall_rules.rules_for(role, ["203.0.113.7/32"], public)

    assert {rule.protocol for rule in rules} == {"tcp"}
    assert {rule.port for rule in rules if rule.source_ips == ("203.0.113.7/32",)} == admin_ports
    assert {rule.port for rule in rules if rule.port not in admin_ports} == public_ports
    assert all(re.search(rf"\b{rule.port}\b", SECURITY) for rule in rules)


def test_the_security_page_lists_the_safe_defaults_as_on() -> None:
    rows = re.findall(r"^\|.*\| (?:On|WireGuard)\b.*\|(.*)\|$", SECURITY, re.MULTILINE)
    unlisted = set(SAFE_DEFAULTS) - set(re.findall(r"`(.+?)`", "".join(rows)))

    assert unlisted == {"talos.filesystemTrim"}


def test_the_documented_hetzner_limits_match_the_code() -> None:
    assert f"{hetzner_limits.MAX_SERVERS_PER_NETWORK} servers" in (ROOT / "README.md").read_text()
    assert f"{hetzner_limits.MAX_RULES_PER_FIREWALL} rules" in CONFIGURATION
    talos = (ROOT / "docs" / "talos.md").read_text()
    assert f"{hetzner_limits.USER_DATA_LIMIT // 1024} KiB" in talos


def test_the_example_upgrade_sets_the_default_versions() -> None:
    upgrades = (ROOT / "docs" / "upgrades.md").read_text()

    assert f"set talosVersion {DEFAULT_TALOS_VERSION}\n" in upgrades
    assert f"set kubernetesVersion {DEFAULT_KUBERNETES_VERSION}\n" in upgrades


def test_the_environment_variables_for_users_are_documented() -> None:
    variables = set(re.findall(r"^OXIDE_[A-Z_]+$", _strings(), re.MULTILINE))
    internal = {"OXIDE_CONFIG_SOCKET", "OXIDE_FACTS", "OXIDE_RESCUE_PORT"}

    assert set(re.findall(r"`(OXIDE_[A-Z_]+)=", CONFIGURATION)) == variables - internal


@pytest.mark.parametrize("page", ["CONTRIBUTING.md", "docs/architecture.md"])
def test_the_paths_in_the_contributors_pages_exist(page: str) -> None:
    paths = set(re.findall(r"`([a-z_]+/[a-z_/]*(?:\.py)?)`", (ROOT / page).read_text()))
    bases = [ROOT, PACKAGE]

    def exists(path: str) -> bool:
        return any((base / f"{path}{end}").exists() for base in bases for end in ("", ".py"))

    assert paths
    labels = {journal.LABEL, LABEL_KUBERNETES_ATTEMPT}
    assert sorted(path for path in paths - labels if not exists(path)) == []


def test_the_label_of_the_journal_is_explained() -> None:
    assert f"`{journal.LABEL}`" in (ROOT / "docs" / "operations.md").read_text()
