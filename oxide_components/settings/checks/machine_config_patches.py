"""Checks users' machine config patches: strategic merge patches that leave alone what Oxide owns, and do what they say.

What Talos takes although it does nothing on a node, or costs the node its labels, existing clusters may have. There it is no more than a
warning; what is new of it, the node's own resource refuses.
"""

import difflib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from oxide_components.errors import ONLY_NEW, SECRET_TEXT, Problem, set_command, show
from oxide_components.facts import kubernetes_labels as syntax
from oxide_components.facts.naming import POOL_NODE_LABEL, api_hostname
from oxide_components.formats import go_yaml
from oxide_components.formats.patch_text import doubts, flaw
from oxide_components.formats.paths import as_text
from oxide_components.formats.secret_patches import SecretPatch
from oxide_components.formats.split_keys import split_keys

_DELETE: Final = {"$patch": "delete"}
_SECTIONS: Final = ("version", "debug", "persist", "machine", "cluster")

_FROM_VERSION: Final = ("follows from the version", "use kubernetesVersion")

_SET_FROM: Final = {
    "cluster.network.podSubnets": "podCidr",
    "cluster.network.serviceSubnets": "serviceCidr",
    "cluster.clusterName": "clusterName",
    "cluster.controllerManager.extraArgs.node-cidr-mask-size": "network.nodeCidrMaskSize",
    "cluster.controllerManager.extraArgs.node-cidr-mask-size-ipv4": "network.nodeCidrMaskSize",
    "cluster.etcd.advertisedSubnets": "network.controlPlaneSubnet",
}

OWNED_PATHS: Final = {
    **{path: (f"is set from {key}", f"use {key}") for path, key in _SET_FROM.items()},
    "cluster.network.cni": ("is fixed to none, because Cilium is the network", "use cilium.values"),
    "cluster.proxy": ("is off, because Cilium replaces kube-proxy", "remove it"),
    "cluster.controlPlane": (
        "is fixed, because tokens and certificates hang on the cluster's endpoint",
        "use apiHostname to name the API for people",
    ),
    "machine.kubelet.nodeIP": (
        "is set from the subnets, because the firewall drops node traffic elsewhere",
        "use network.controlPlaneSubnet and network.workerSubnet",
    ),
    "machine.features.kubePrism": ("is wired to Cilium", "remove it"),
    "machine.network.hostname": ("is the server's name", "use clusterName and pool names"),
    "machine.network.interfaces": (
        "conflicts with the LinkConfig documents of eth0 and eth1",
        "write a LinkConfig document",
    ),
    "machine.type": ("follows from the server's role", "remove it"),
    "machine.install.image": (
        "follows from the version",
        "use talosVersion, and talos.extensions or talos.schematicId",
    ),
    "machine.install.extensions": (
        "is ignored by Talos, whose images have their extensions built in",
        "use talos.extensions",
    ),
    "machine.kubelet.image": _FROM_VERSION,
    "cluster.apiServer.image": _FROM_VERSION,
    "cluster.controllerManager.image": _FROM_VERSION,
    "cluster.scheduler.image": _FROM_VERSION,
}
"""Paths of the main document that patches must not touch: the reason and the setting to use instead."""

SECRET_PATHS: Final = (
    "machine.token",
    "machine.ca",
    "cluster.id",
    "cluster.secret",
    "cluster.token",
    "cluster.aescbcEncryptionSecret",
    "cluster.secretboxEncryptionSecret",
    "cluster.ca",
    "cluster.aggregatorCA",
    "cluster.serviceAccount",
    "cluster.etcd.ca",
)
"""Paths that hold the cluster's secrets."""

_MAX_PODS: Final = ("machine.kubelet.extraArgs.max-pods", "machine.kubelet.extraConfig.maxPods")

_NEWER_KINDS: Final = """
    BGPInstanceConfig CRIBaseRuntimeSpecConfig CRICustomizationConfig ContainerConfig DiscoveryIdentityConfig DiscoveryServiceConfig
    EtcFileConfig FilesystemScrubConfig FilesystemTrimConfig HTTPProbeConfig ImageCacheConfig KernelModuleConfig KubeAPIServerCAConfig
    KubeAPIServerConfig KubeAdmissionControlConfig KubeAggregatorCAConfig KubeAuditPolicyConfig KubeAuthenticationConfig
    KubeAuthorizerConfig KubeClusterConfig KubeControllerManagerConfig KubeCoreDNSConfig KubeCredentialProviderConfig
    KubeEtcdEncryptionConfig KubeExternalManifestConfig KubeFlannelCNIConfig KubeInlineManifestConfig KubeNetworkConfig KubeNodeConfig
    KubePrismConfig KubeProxyConfig KubeSchedulerConfig KubeServiceAccountConfig KubeStaticPodConfig KubeTalosAPIAccessConfig
    KubeletConfig LVMLogicalVolumeConfig LVMVolumeGroupConfig RAIDArrayConfig SecurityProfileConfig SysctlConfig SysfsConfig
    UdevRulesConfig UnattendedInstallConfig VethConfig
"""
"""Documents of Talos 1.14 that the Talos provider cannot read yet.

Source: what pkg/machinery/config/types of siderolabs/talos registers beyond the library of the provider (machinery 1.13).
"""

_INSTALLED: Final = "is read while Talos is installed, and servers boot from an image that has it"
_NEXT_UPGRADE: Final = "reaches a node with its next upgrade of Talos, and not before"
_RENAMES: Final = "would rename nodes, whose names are their servers' names"
_KEEPS_OUT: Final = "would keep nodes out of the cluster"
_COSTS_LABELS: Final = (
    "would cost workers all their labels, because no kubelet may change its taints"
)

_INEFFECTIVE: Final = {
    "machine.install.disk": ("/dev/sda", _INSTALLED, "remove it"),
    "machine.install.diskSelector": (None, _INSTALLED, "remove it"),
    "machine.install.wipe": (False, _INSTALLED, "remove it"),
    "machine.install.bootloader": (True, _INSTALLED, "remove it"),
    "machine.install.legacyBIOSSupport": (False, _NEXT_UPGRADE, "remove it"),
    "machine.install.grubUseUKICmdline": (
        True,
        _NEXT_UPGRADE,
        "remove it; arguments of the kernel belong into the schematic (talos.schematicId)",
    ),
    "machine.install.extraKernelArgs": (
        None,
        _NEXT_UPGRADE,
        "make a schematic with these arguments at factory.talos.dev, and set talos.schematicId",
    ),
    "machine.kubelet.registerWithFQDN": (False, _RENAMES, "remove it"),
    "machine.kubelet.extraArgs.hostname-override": (None, _RENAMES, "remove it"),
    "machine.kubelet.skipNodeRegistration": (False, _KEEPS_OUT, "remove it"),
    "machine.kubelet.extraArgs.register-node": ("true", _KEEPS_OUT, "remove it"),
}
"""Paths of the main document: the value that every node has, what is wrong with others, and the fix."""

# Talos writes all labels, annotations and taints of a node at once. On a worker it does so as the kubelet, and the NodeRestriction
# admission plugin refuses all of them for one that kubelets may not set: the node then lacks even the label of its pool.
_WRITTEN_BY_TALOS: Final = {
    None: ("machine.nodeLabels", "machine.nodeTaints"),
    "KubeNodeConfig": ("labels", "taints"),
}
"""Paths of labels and of taints by the kind of a document."""

_OF_THE_KUBELET: Final = {None: "machine.kubelet.extraArgs", "KubeletConfig": "extraArgs"}
"""Path of the arguments with which a kubelet registers by the kind of a document."""


def user_patch_problems(
    path: str, patches: Sequence[str], cluster_name: str, *, worker: bool = True
) -> Iterator[Problem]:
    """What Talos refuses or ignores of a list of patches, or touches what Oxide owns; `worker` is whether workers get them."""
    for index, patch in enumerate(patches):
        entry = f"{path}[{index}]"
        if patch.startswith("@"):
            is_secret = isinstance(patch, SecretPatch)
            command = set_command(entry, secret=is_secret, file="FILE" if is_secret else patch[1:])
            fix = f"put the patch itself there: {command}"
            yield Problem(entry, show(patch), "names a file, and files are not read", fix)
        elif refused := patch_problems(patch, cluster_name):
            for found in refused:
                yield replace(found, setting=f"{entry} {found.setting}".rstrip())
        else:
            for document in documents(patch):
                yield from split_keys(entry, document)
            for found in ineffective_patch(patch, worker=worker):
                yield replace(found, setting=f"{entry} {found.setting}".rstrip(), level=ONLY_NEW)


def documents(patch: str) -> list[Mapping[str, Any]]:
    """The documents of a patch that are mappings; none where it cannot be read."""
    with suppress(go_yaml.YAMLError):
        return [one for one in go_yaml.load_all(patch) if isinstance(one, Mapping)]
    return []


def patch_problems(patch: str, cluster_name: str) -> list[Problem]:
    """Everything that is wrong with one entry of a list of patches."""
    if found := flaw(patch):
        return [Problem("", *found)]
    whole = [document for document in go_yaml.load_all(patch) if document is not None]
    if not whole:
        return [Problem("", show(patch), "is empty")]
    return [one for document in whole for one in _document_problems(document, cluster_name)]


def max_pods(patch: str) -> Iterator[tuple[str, int]]:
    """Paths and values with which a patch says how many pods a kubelet may run."""
    for document in documents(patch):
        for path, value in _touched(document, _MAX_PODS):
            if re.fullmatch("[0-9]{1,9}", str(value)):
                yield path, int(value)


def _document_problems(document: object, cluster_name: str) -> Iterator[Problem]:
    part = "the part of the config to change, as a mapping"
    if isinstance(document, list):
        reason = "is a JSON patch, which Talos refuses for configs of several documents"
        yield Problem("", "the text", reason, f"write a strategic merge patch: {part}")
    elif not isinstance(document, dict):
        yield Problem("", "the text", "is not a patch", f"write {part}")
    elif "kind" in document or "apiVersion" in document:
        yield from _kind_problems(document, cluster_name)
    else:
        yield from _main_document_problems(document)


def _kind_problems(document: Mapping[str, Any], cluster_name: str) -> Iterator[Problem]:
    kind, name = str(document.get("kind", "")), str(document.get("name", ""))
    hosts, own_host = document.get("hostnames"), api_hostname(cluster_name)
    for key in ("apiVersion", "kind"):
        if not isinstance(document.get(key), str):
            yield Problem(key, show(document.get(key)), "is missing", "give apiVersion and kind")
    if kind == "HostnameConfig":
        value = show(document.get("hostname", document.get("auto")))
        yield Problem(kind, value, _RENAMES, "use clusterName and pool names")
    elif kind in _NEWER_KINDS.split():
        reason = "is a document of Talos 1.14 that the Talos provider cannot read yet"
        yield Problem("kind", kind, reason, "patch the machine or cluster section instead")
    elif kind == "StaticHostConfig" and isinstance(hosts, list) and own_host in hosts:
        reason = "already names the control planes"
        yield Problem(f"{kind} {name}", own_host, reason, "use another host name")
    elif document.get("$patch") == "delete" and name in ("eth0", "eth1"):
        yield Problem(f"{kind} {name}", "delete", "would take a link away that every node needs")


def _main_document_problems(document: Mapping[str, Any]) -> Iterator[Problem]:
    for key in (key for key in document if key not in (*_SECTIONS, "$patch")):
        nearest = difflib.get_close_matches(str(key), _SECTIONS, n=1)
        fix = f"did you mean {nearest[0]}?" if nearest else "patch machine or cluster"
        yield Problem(str(key), "the key", "is no section of a machine config", fix)
    for path, value in _touched(document, OWNED_PATHS):
        yield Problem(path, show(value), *OWNED_PATHS[path])
    for path, _ in _touched(document, SECRET_PATHS):
        reason = "is one of the cluster's secrets, which are made once and kept"
        yield Problem(path, SECRET_TEXT, reason)
    for path, value in _touched(document, ["machine.features.hostDNS.forwardKubeDNSToHost"]):
        if value is not False:
            yield Problem(path, show(value), "breaks CoreDNS behind Cilium's masquerading")


def ineffective_patch(patch: str, *, worker: bool) -> Iterator[Problem]:
    """What of a patch, which is right otherwise, would do nothing or harm a node; `worker` is whether it is for workers, too."""
    yield from (Problem("", *doubt) for doubt in doubts(patch))
    for document in documents(patch):
        value = _at(document, "machine.nodeLabels").get(POOL_NODE_LABEL)
        if value is not None:
            path = f"machine.nodeLabels[{POOL_NODE_LABEL}]"
            yield Problem(path, show(value), "is set from the pool's name")
        yield from ineffective(document, worker=worker)


def ineffective(document: Mapping[str, Any], *, worker: bool) -> Iterator[Problem]:
    """The same of one document of a node's whole machine config."""
    kind = document.get("kind")
    for path, value in _touched(document, _INEFFECTIVE if kind is None else ()):
        usual, reason, fix = _INEFFECTIVE[path]
        # A kubelet's arguments are texts: "true" and true are one value.
        if value not in (None, _DELETE) and as_text(value) != as_text(usual):
            yield Problem(path, show(value), reason, fix)
    if worker and kind in _WRITTEN_BY_TALOS:
        labels, taints = _WRITTEN_BY_TALOS[kind]
        for key, value in _entries(document, labels):
            yield from _label_problem(labels, key, value)
        for key, value in _entries(document, taints):
            fix = "use the taints of workerPools, or talos.patches.controlPlanes"
            yield Problem(f"{taints}[{key}]", show(value), _COSTS_LABELS, fix)
    if section := _OF_THE_KUBELET.get(kind):
        yield from _registration_problems(section, _at(document, section))


def _registration_problems(section: str, arguments: Mapping[str, Any]) -> Iterator[Problem]:
    for entry in syntax.argument_entries(arguments.get("node-labels")):
        key, _, value = entry.partition("=")
        yield from _label_problem(f"{section}.node-labels", key, value)
    for key, _, effect in syntax.argument_taints(arguments.get("register-with-taints")):
        if problem := syntax.qualified_name_problem(key) or syntax.taint_effect_problem(effect):
            path = f"{section}.register-with-taints[{key}]"
            yield Problem(path, show(effect), problem, "write KEY=VALUE:NoSchedule")


def _label_problem(section: str, key: str, value: object) -> Iterator[Problem]:
    if problem := syntax.node_label_problem(key):
        yield Problem(f"{section}[{key}]", show(value), problem, syntax.RESERVED_FIX)


def _touched(document: Mapping[str, Any], paths: Iterable[str]) -> Iterator[tuple[str, Any]]:
    """Those of some paths that a patch touches, also by deleting something above them, and with what."""
    for path in paths:
        value: Any = document
        for part in path.split("."):
            if isinstance(value, Mapping) and value.get("$patch") == "delete":
                yield path, _DELETE
                break
            if not isinstance(value, Mapping) or part not in value:
                break
            value = value[part]
        else:
            yield path, value


def _at(document: Mapping[str, Any], path: str) -> Mapping[str, Any]:
    value = dict(_touched(document, [path])).get(path)
    return value if isinstance(value, Mapping) else {}


def _entries(document: Mapping[str, Any], path: str) -> list[tuple[str, object]]:
    """Keys with their values, without those that a patch takes away."""
    entries = _at(document, path).items()
    return [(str(key), one) for key, one in entries if key != "$patch" and one != _DELETE]
