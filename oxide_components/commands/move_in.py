"""`oxide move-in`: prepare the migration of an existing Talos cluster into a new Oxide stack."""

import json
import os
import shlex
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import external_kubeconfig
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.scheduling import locations_of
from oxide_components.clients.kubernetes.services import Service
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.clients.kubernetes.workloads import DaemonSet, Deployment
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError, ask, write_private
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.backups.etcd_snapshot import take_snapshot
from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.facts.versions import (
    DEFAULT_CILIUM_VERSION,
    DEFAULT_TALOS_VERSION,
    TALOS_RELEASES,
    parse_talos,
)
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.patch_text import flaw
from oxide_components.common.formats.paths import value_at
from oxide_components.common.formats.user_files import read_text, secrets_problem, whole_path
from oxide_components.common.process.private_files import scratch_directory
from oxide_components.errors import ConfigError, OxideError
from oxide_components.messages.own_command import spelled
from oxide_components.settings.cluster_config import ClusterConfig

SECRETS: Final = Path("secrets.yaml")

_NETWORKS: Final = {
    "cilium": ("Cilium", "Cilium with Oxide's defaults; override them with cilium.values"),
    "kube-flannel": ("Flannel", "Cilium; Flannel is removed"),
    "": ("another one", "Cilium; remove the other one yourself"),
}
"""
Maps the DaemonSet name of each known CNI to two cells of the comparison table: the old cluster's
CNI, and what the new cluster uses instead. The empty key stands for any other CNI.
"""

_KEPT: Final = "the same"
_AT_HETZNER: Final = "the same, in the same Hetzner project"


def move_in(file: str, node: str | None) -> str:
    """
    Save the old cluster's machine secrets and an etcd snapshot in the current directory.

    Both files get mode 0600. Return a shell script whose comments list the differences between the
    old and the new cluster, and whose commands configure the new stack.
    """
    talosconfig, machine, endpoints = _read(file)
    with Talosctl(talosconfig) as talosctl:
        endpoint = _answering(talosctl, [node] if node else endpoints)
        machine = (
            machine
            or TalosNode(talosctl, endpoint.name, endpoint.private_address, [endpoint]).config()
        )
        secrets = _secrets_of(talosctl, machine)
        raw = ask(talosctl, endpoint, "kubeconfig", "-")
        cluster = go_yaml.load(raw)["clusters"][0]
        name = str(cluster["name"])
        server = str(cluster["cluster"]["server"])
        api = KubernetesApi(external_kubeconfig(raw, name, [(name, endpoint.public_address)], None))
        nodes = api.list_nodes(CONTROL_PLANE)
        comparison = list(differences(api, nodes[0], go_yaml.load_all(machine), server))
        _keep_secrets(secrets)
        snapshot = _keep_snapshot(talosctl, endpoint, name)
    ips = [*node.addresses("ExternalIP", "InternalIP") for node in nodes]
    settings = {
        key: value for difference in comparison for key, value in difference.settings.items()
    }
    backup = {
        "backup.secretsFile": f"./{SECRETS}",
        "backup.restoreFrom": f"./{snapshot}",
        "backup.movedFrom": ",".join(dict.fromkeys([*endpoints, endpoint.public_address, *ips])),
    }
    rows = [("", "old cluster", "new cluster"), *(difference[:3] for difference in comparison)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = [
        f"# Saved {SECRETS} and {snapshot}, which hold all keys and Secrets of the cluster {name}.",
        *("#   " + "  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows),
        *(f"# Solve this first: {problem}" for problem in problems(settings)),
        "# Run these commands in the project of the new stack. Then power off all old servers "
        "and run `pulumi up`.",
    ]
    # Remove line breaks. A name from the old cluster could contain one, which would end the shell
    # comment and turn the rest of the line into a command.
    lines = [" ".join(line.splitlines()) for line in lines]
    for key, value in {**settings, **backup}.items():
        lines.append(f"pulumi config set --path --plaintext {shlex.join([key, value])}")
    return "\n".join(lines)


def _read(file: str) -> tuple[str, str, list[str]]:
    """
    Read a file that is either a talosconfig or the machine config of a control plane.

    Return (talosconfig, machine config, endpoints). For a talosconfig file, the machine config is
    an empty string. For a machine config file, the talosconfig is generated from its secrets, and
    the list of endpoints is empty.
    """
    try:
        text, _ = read_text(whole_path(file))
    except ValueError as error:
        raise OxideError(f"{file} {error}") from None
    try:
        documents = [
            document for document in go_yaml.load_all(text) if isinstance(document, Mapping)
        ]
    except go_yaml.LimitError as error:
        raise OxideError(f"{file} {error}") from None
    except go_yaml.YAMLError:
        # Omit the parser's message, which would quote secrets.
        documents = []
    is_machine_config = any(document.get("machine") for document in documents)
    if not is_machine_config and (defect := flaw(text)):
        line, reason, fix = defect
        raise OxideError(f"{file} cannot be read, because {line} {reason}; {fix}")
    for document in documents:
        # In a talosconfig `contexts` is a mapping. In a kubeconfig it is a list.
        if isinstance(contexts := document.get("contexts"), Mapping):
            configured = value_at(contexts.get(str(document.get("context"))), "endpoints")
            endpoints = map(str, configured if isinstance(configured, list) else ())
            return text, "", [urlsplit(f"//{host}").hostname or host for host in endpoints]
    if not is_machine_config:
        raise OxideError(f"{file} is neither a talosconfig nor the machine config of a node")
    with Talosctl("") as talosctl, talosctl.file(_secrets_of(talosctl, text)) as secrets:
        options = (f"--with-secrets={secrets}", "--output-types=talosconfig", "--output=-")
        return talosctl.generate("config", "old", "https://old", *options), text, []


def _secrets_of(talosctl: Talosctl, machine: str) -> str:
    """Extract the machine secrets from a control plane's config with `talosctl gen secrets`."""
    with talosctl.file(machine) as config:
        options = (f"--from-controlplane-config={config}", "--output-file=-")
        secrets = talosctl.generate("secrets", *options)
    with talosctl.file(secrets) as file:
        if problem := secrets_problem(str(file)):
            raise OxideError(f"the machine config {problem[0]}; use the config of a control plane")
    return secrets


def _answering(talosctl: Talosctl, addresses: Sequence[str]) -> Endpoint:
    reasons = [] if addresses else ["the file lists no endpoints"]
    for address in addresses:
        endpoint = Endpoint(name=address, private_address=address, public_address=address)
        try:
            ask(talosctl, endpoint, "version")
        except TalosError as error:
            reasons.append(str(error))
        else:
            return endpoint
    reason = "; ".join(reasons)
    raise OxideError(
        f"no control plane answers: {reason}. Pass the address of a reachable control plane with "
        "--node"
    )


def _keep_secrets(secrets: str) -> None:
    if SECRETS.exists() and SECRETS.read_bytes() == secrets.encode():
        return
    try:
        write_private(SECRETS, secrets)
    except FileExistsError:
        fix = "move or rename the file, or run this command in another directory"
        raise OxideError(
            f"{SECRETS} already exists and contains different secrets; {fix}"
        ) from None


def _keep_snapshot(talosctl: Talosctl, endpoint: Endpoint, name: str) -> str:
    file = f"{name}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.db"
    with scratch_directory(".") as scratch:
        take_snapshot(talosctl, [endpoint], scratch / file)
        # Link instead of rename, so that an existing file is never overwritten.
        os.link(scratch / file, file)
    return file


class Difference(NamedTuple):
    """
    One row of the table that compares the old cluster with the new one.

    `settings` holds the Oxide settings that make the new cluster behave like the old one.
    """

    subject: str
    old: str
    new: str
    settings: Mapping[str, str] = frozendict()


def differences(
    api: KubernetesApi, node: KubeNode, machine: Sequence[Any], server: str
) -> Iterator[Difference]:
    """Yield the differences between the old cluster and the one that Oxide will create.

    `node` and `machine` are a control plane's Node object and config. `server` is the old cluster's
    API endpoint.
    """
    for subject, key, setting in (
        ("pod CIDR", "podSubnets", "podCidr"),
        ("service CIDR", "serviceSubnets", "serviceCidr"),
    ):
        ranges = [str(cidr) for cidr in _first(machine, key) or []]
        settings = {setting: next((cidr for cidr in ranges if ":" not in cidr), "")}
        kept = _KEPT if len(ranges) == 1 else "IPv4 only"
        yield Difference(subject, ", ".join(ranges), kept, settings)
    running = {workload.name for workload in (*api.all(DaemonSet), *api.all(Deployment))}
    cni = next(workload for workload in _NETWORKS if workload in {*running, ""})
    yield Difference("network", *_NETWORKS[cni])
    if "kube-proxy" in running:
        yield Difference("kube-proxy", "runs", "removed; Cilium replaces it")
    balancers = sum(service.type == "LoadBalancer" for service in api.all(Service))
    if balancers or "hcloud-cloud-controller-manager" in running:
        settings = {"addons.cloudController": "true"}
        yield Difference("load balancers", f"{balancers} Services", _AT_HETZNER, settings)
    if "metrics-server" in running:
        yield Difference("metrics-server", "runs", _KEPT, {"addons.metricsServer": "true"})
    yield from _volumes(api.all(PersistentVolume))
    yield _address(server)
    yield Difference("nodes", "their names", "new names: check your nodeSelectors")
    talos = node.talos_version or ""
    version = parse_talos(node.talos_version or "")
    wanted = talos if version and version.series in TALOS_RELEASES else DEFAULT_TALOS_VERSION
    yield Difference("Talos", talos, wanted, {"talosVersion": wanted})
    if extensions := {*other.extensions for other in api.list_nodes()}:
        new = "none, unless you set talos.extensions"
        yield Difference("extensions", ", ".join(sorted(extensions)), new)
    kubernetes = node.kubelet_version.removeprefix("v")
    yield Difference("Kubernetes", kubernetes, kubernetes, {"kubernetesVersion": kubernetes})


def _volumes(volumes: Sequence[PersistentVolume]) -> Iterator[Difference]:
    kinds = Counter(volume.driver or "other kinds" for volume in volumes)
    if count := kinds.pop(CSI_DRIVER, 0):
        locations = {*locations_of(volume.node_terms) for volume in volumes}
        settings = {"addons.csi": "true"} | ({"location": min(locations)} if locations else {})
        old = " ".join([f"{count} at Hetzner", *sorted(locations)])
        yield Difference("volumes", old, f"{_AT_HETZNER} and location", settings)
    for kind, count in kinds.items():
        yield Difference("volumes", f"{count} of {kind}", "data on the old servers' disks is lost")


def _address(server: str) -> Difference:
    host = urlsplit(server).hostname or ""
    try:
        ip_address(host)
    except ValueError:
        if not host.endswith(".internal"):
            new = f"{_KEPT} name: point its DNS record at the new control planes"
            return Difference("API", server, new, {"apiHostname": host})
    return Difference("API", server, spelled("new addresses and credentials: `oxide access`"))


def problems(settings: Mapping[str, str]) -> Sequence[str]:
    """Return the validation errors that these settings would cause in a preview."""
    addons = {key.removeprefix("addons."): True for key in settings if key.startswith("addons.")}
    plain = {key: value for key, value in settings.items() if "." not in key}
    cilium = json.dumps({"version": DEFAULT_CILIUM_VERSION})
    try:
        ClusterConfig.parse({**plain, "addons": json.dumps(addons), "cilium": cilium})
    except ConfigError as error:
        return error.problems
    return ()


def _first(value: object, key: str) -> Any:
    """
    Return the first value under `key` at any depth of a nested structure, or None.

    A search is needed because the path of a machine config field depends on the Talos version.
    """
    if isinstance(value, Mapping):
        if key in value:
            return value[key]
        value = list(value.values())
    results = (_first(entry, key) for entry in value) if isinstance(value, list) else ()
    return next((result for result in results if result), None)
