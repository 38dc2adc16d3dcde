"""
Checks each of the user's machine config patches on its own.

A patch must be a strategic merge patch, and must not change what Oxide manages.

Talos also accepts some values that have no effect or that harm a node. An existing cluster may
already have such a value, so the validation of its settings only warns about it. The `NodeConfig`
resource later rejects such a value if it is newly added to a node's config.
"""

import difflib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from typing import Any, Final

from oxide_components.common.facts import kubernetes_labels as syntax
from oxide_components.common.facts.document_kinds import MAIN_SECTIONS
from oxide_components.common.facts.naming import POOL_NODE_LABEL, api_hostname
from oxide_components.common.facts.ports import KUBEPRISM_PORT
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.patch_text import doubts, flaw
from oxide_components.common.formats.paths import as_text, list_at, value_at
from oxide_components.common.formats.split_keys import split_keys
from oxide_components.errors import ONLY_NEW, WARNING, Level, Position, Problem
from oxide_components.messages.config_commands import set_command
from oxide_components.messages.redaction import SECRET_TEXT, show
from oxide_components.settings.policy import VALUE_NEED_2, unless_recorded

from .conflicting_kinds import INSTALLED, as_written, no_effect_problems, translation_problems
from .credential_lifetime import lifetime_problems
from .newer_documents import DELETION, is_deletion
from .secret_patches import SecretPatch
from .standard_images import STANDARD_IMAGES, is_standard_image
from .translation import pieces_of

_FROM_VERSION: Final = (
    "is set from the Kubernetes version",
    "remove it and use kubernetesVersion; to pull from another registry, add a RegistryMirrorConfig",
)

_NODE_NAMES: Final = "remove it; node names come from clusterName and pool names"

_SET_FROM: Final = {
    "cluster.network.podSubnets": "podCidr",
    "cluster.network.serviceSubnets": "serviceCidr",
    "cluster.clusterName": "clusterName",
    "cluster.controllerManager.extraArgs.node-cidr-mask-size": "network.nodeCidrMaskSize",
    "cluster.controllerManager.extraArgs.node-cidr-mask-size-ipv4": "network.nodeCidrMaskSize",
    "cluster.etcd.advertisedSubnets": "network.controlPlaneSubnet",
}

OWNED_PATHS: Final = {
    **{
        path: (f"is set from {key}", f"remove it; a new cluster can use {key}")
        for path, key in _SET_FROM.items()
    },
    "cluster.network.cni": ("must stay none, because Cilium is the CNI", "use cilium.values"),
    "cluster.proxy.disabled": ("is not possible, because Cilium replaces kube-proxy", "remove it"),
    "cluster.controlPlane": (
        "cannot be changed, because tokens and certificates depend on the cluster endpoint",
        "use apiHostname to give the API a DNS name",
    ),
    "machine.kubelet.nodeIP": (
        "is set by Oxide to the private subnets, because the firewall drops node traffic on "
        "other IP addresses",
        "remove it; a new cluster can use network.controlPlaneSubnet and network.workerSubnet",
    ),
    "machine.features.kubePrism": (
        "cannot be changed, because Cilium connects to KubePrism",
        "remove it",
    ),
    "machine.features.trustdCheckExtKeyUsage": (
        "is too new for Pulumi's Talos provider, which generates the machine configs",
        "remove it",
    ),
    "machine.network.hostname": ("is set from the server's name", _NODE_NAMES),
    "machine.type": ("is set from the server's role", "remove it"),
    "machine.install.image": (
        "is set from the Talos version",
        "use talosVersion, and talos.extensions or talos.schematicId",
    ),
    "machine.install.extensions": (
        "is ignored by Talos, whose images have their extensions built in",
        "use talos.extensions",
    ),
    **dict.fromkeys(STANDARD_IMAGES, _FROM_VERSION),
}
"""
The machine config paths that Oxide manages and that patches must not change, each with the reason
and the fix for the error message.
"""

_IN_EVERY_CLUSTER: Final = {
    "cluster.network.cni": {"name": "none"},
    "cluster.proxy.disabled": True,
    "machine.features.kubePrism": {"enabled": True, "port": KUBEPRISM_PORT},
}
"""Oxide's values at some of the `OWNED_PATHS`. A patch may repeat them, as Talos' guides do."""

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
"""The machine config paths that hold the cluster's secrets. Patches must not change them."""

_OWN_LINKS: Final = ("eth0", "eth1")

_MAX_PODS: Final = ("machine.kubelet.extraArgs.max-pods", "machine.kubelet.extraConfig.maxPods")

_KERNEL_ARGS: Final = "machine.install.extraKernelArgs"

_NEXT_UPGRADE: Final = (
    "has no effect before the next Talos upgrade, because only the installer reads it"
)
_RENAMES: Final = "would rename nodes, which are named after their servers"
_KEEPS_OUT: Final = "would keep nodes out of the cluster, because their kubelets would not register"
_COSTS_LABELS: Final = (
    "would remove all labels of workers: Talos sets labels and taints in one request, which "
    "fails because kubelets may not change taints"
)

_INEFFECTIVE: Final[Mapping[str, tuple[object, str, str]]] = {
    "machine.install.disk": ("/dev/sda", INSTALLED, "remove it"),
    "machine.install.diskSelector": (None, INSTALLED, "remove it"),
    "machine.install.wipe": (False, INSTALLED, "remove it"),
    "machine.install.bootloader": (True, INSTALLED, "remove it"),
    "machine.install.legacyBIOSSupport": (False, _NEXT_UPGRADE, "remove it"),
    "machine.install.grubUseUKICmdline": (
        True,
        _NEXT_UPGRADE,
        "remove it, and put kernel arguments in the schematic (talos.schematicId)",
    ),
    _KERNEL_ARGS: (
        [],
        "has no effect, because neither a server's image nor a Talos upgrade applies it",
        "create a schematic with these arguments at factory.talos.dev, and set talos.schematicId",
    ),
    "machine.kubelet.registerWithFQDN": (False, _RENAMES, "remove it"),
    "machine.kubelet.extraArgs.hostname-override": (None, _RENAMES, "remove it"),
    "machine.kubelet.skipNodeRegistration": (False, _KEEPS_OUT, "remove it"),
    "machine.kubelet.extraArgs.register-node": ("true", _KEEPS_OUT, "remove it"),
}
"""
The machine config paths at which a change has no effect or harms a node.

Maps each path to its only allowed value (None if it must not be set), and to the reason and the fix
for the error message.
"""


def user_patch_problems(
    path: str,
    patches: Sequence[str],
    cluster_name: str,
    *,
    worker: bool = True,
    own: Mapping[str, Any] | None = None,
) -> Iterator[Problem]:
    """
    Yield the problems of the patches in the list setting at `path`.

    `worker` is whether the patches are applied to workers. `own` has Oxide's values for these nodes
    at further `OWNED_PATHS`, which a patch may repeat.
    """
    for index, patch in enumerate(patches):
        entry = f"{path}[{index}]"
        if patch.startswith("@"):
            is_secret = isinstance(patch, SecretPatch)
            command = set_command(entry, secret=is_secret, file="FILE" if is_secret else patch[1:])
            fix = f"put the patch itself there: {command}"
            yield Problem(
                entry, show(patch), "names a file, but Oxide does not read patches from files", fix
            )
            continue
        problems = patch_problems(patch, cluster_name, worker=worker, own=own)
        if parsed := documents(patch):
            problems += map(_rejected_if_new, ineffective_patch(patch, worker=worker))
        for problem in problems:
            yield replace(problem, setting=f"{entry} {problem.setting}".rstrip())
        for document in parsed:
            yield from split_keys(entry, document)


def _rejected_if_new(problem: Problem) -> Problem:
    if problem.setting == _KERNEL_ARGS:
        return unless_recorded(problem, VALUE_NEED_2)
    return problem if problem.is_warning else replace(problem, level=ONLY_NEW)


@lru_cache(maxsize=2048)
def documents(patch: str) -> Sequence[Mapping[str, Any]]:
    """Return the documents of a patch that are mappings. Empty if the patch is not valid YAML."""
    with suppress(go_yaml.YAMLError):
        return [document for document in go_yaml.load_all(patch) if isinstance(document, Mapping)]
    return []


def patch_problems(
    patch: str, cluster_name: str, *, worker: bool = True, own: Mapping[str, Any] | None = None
) -> list[Problem]:
    """Return the problems of a patch that are errors in both new and existing clusters."""
    if syntax_error := flaw(patch):
        return [Problem("", *syntax_error)]
    parsed = [document for document in go_yaml.load_all(patch) if document is not None]
    if not parsed:
        return [Problem("", show(patch), "is empty")]
    own = {**_IN_EVERY_CLUSTER, **(own or {})}
    problems = [*_document_problems(document, cluster_name, own) for document in parsed]
    for piece in pieces_of(patch, is_worker=worker):
        problems += translation_problems(piece)
        if piece.path:
            for translation in documents(piece.text):
                conflicts = _main_document_problems(translation, own)
                problems += [as_written(problem, piece) for problem in conflicts]
    return problems


def max_pods(patch: str) -> Iterator[tuple[str, int]]:
    """Yield the path and value of each key with which a patch sets the kubelet's `maxPods`."""
    for piece in pieces_of(patch):
        for document in documents(piece.text):
            for path, value in _touched(document, _MAX_PODS):
                if re.fullmatch("[0-9]{1,9}", str(value)):
                    yield piece.as_written(path), int(value)


def _document_problems(
    document: object, cluster_name: str, own: Mapping[str, Any]
) -> Iterator[Problem]:
    part = "the part of the config to change, as a mapping"
    if isinstance(document, list):
        reason = "is a JSON patch, which Talos rejects for configs with several documents"
        yield Problem("", Position("the text"), reason, f"write a strategic merge patch: {part}")
    elif not isinstance(document, dict):
        yield Problem("", Position("the text"), "is not a patch", f"write {part}")
    elif "kind" in document or "apiVersion" in document:
        yield from _kind_problems(document, cluster_name)
        yield from no_effect_problems(document, only_workers=own.get("machine.type") == "worker")
    else:
        yield from _main_document_problems(document, own)


def _kind_problems(document: Mapping[str, Any], cluster_name: str) -> Iterator[Problem]:
    kind = str(document.get("kind", ""))
    name = str(document.get("name", ""))
    hosts = document.get("hostnames")
    own_host = api_hostname(cluster_name)
    for key in ("apiVersion", "kind"):
        if not isinstance(document.get(key), str):
            yield Problem(key, show(document.get(key)), "is missing", "set apiVersion and kind")
    if kind == "HostnameConfig":
        value = document.get("hostname") or document.get("$patch") or document.get("auto", "off")
        if value != "off" or document.get("hostname"):
            yield Problem(kind, show(value), _RENAMES, _NODE_NAMES)
    elif kind == "StaticHostConfig" and isinstance(hosts, list) and own_host in hosts:
        reason = "already names the control planes"
        yield Problem(f"{kind} {name}", own_host, reason, "use another host name")
    elif kind in ("LinkConfig", "DHCPv4Config") and name in _OWN_LINKS and is_deletion(document):
        yield Problem(f"{kind} {name}", "delete", "would remove a link that every node needs")


def _main_document_problems(
    document: Mapping[str, Any], own: Mapping[str, Any]
) -> Iterator[Problem]:
    for key in (key for key in document if key not in (*MAIN_SECTIONS, "$patch")):
        nearest = difflib.get_close_matches(str(key), MAIN_SECTIONS, n=1)
        fix = f"did you mean {nearest[0]}?" if nearest else "patch machine or cluster"
        yield Problem(str(key), Position("the key"), "is not a section of a machine config", fix)
    for path, value in _touched(document, OWNED_PATHS):
        is_repeated = path in own and _repeats(value, own[path])
        if not (is_repeated or is_standard_image(path, value)):
            yield Problem(path, show(value), *OWNED_PATHS[path])
    for path, _ in _touched(document, SECRET_PATHS):
        yield Problem(path, SECRET_TEXT, "is one of the cluster's secrets, which Oxide manages")
    for path, value in _touched(document, ["machine.features.hostDNS.forwardKubeDNSToHost"]):
        if value is not False:
            yield Problem(path, show(value), "breaks CoreDNS behind Cilium's masquerading")
    interfaces = list_at(document, "machine.network.interfaces")
    for interface in filter(_changes_own_link, interfaces):
        reason = "conflicts with the LinkConfig documents of eth0 and eth1"
        fix = "write a LinkConfig document"
        yield Problem("machine.network.interfaces", show(interface), reason, fix)


def _changes_own_link(interface: Any) -> bool:
    name = value_at(interface, "interface")
    if name in _OWN_LINKS:
        return not _repeats(interface, {"interface": name, "dhcp": True})
    for path in ("bond.interfaces", "bridge.interfaces"):
        members = value_at(interface, path)
        if isinstance(members, list) and any(link in members for link in _OWN_LINKS):
            return True
    # Selectors match hardware, and a server has no other than these links.
    return any(value_at(interface, path) for path in ("deviceSelector", "bond.deviceSelectors"))


def _repeats(value: Any, own: Any) -> bool:
    if isinstance(value, Mapping) and isinstance(own, Mapping):
        return all(key in own and _repeats(entry, own[key]) for key, entry in value.items())
    if isinstance(value, list) and isinstance(own, list):
        return bool(value) and all(entry in own for entry in value)
    return as_text(value) == as_text(own)


def ineffective_patch(patch: str, *, worker: bool) -> Iterator[Problem]:
    """
    Yield problems for values in a patch that have no effect or harm a node, although Talos accepts
    them.
    """
    yield from (Problem("", *doubt) for doubt in doubts(patch))
    for piece in pieces_of(patch, is_worker=worker):
        for document in documents(piece.text):
            for problem in _ineffective_in_patch(document, worker=worker):
                yield as_written(problem, piece)


def _ineffective_in_patch(document: Mapping[str, Any], *, worker: bool) -> Iterator[Problem]:
    if (value := _at(document, "machine.nodeLabels").get(POOL_NODE_LABEL)) is not None:
        path = f"machine.nodeLabels[{POOL_NODE_LABEL}]"
        yield Problem(path, show(value), "is set from the pool's name")
    yield from ineffective(document, worker=worker)


def ineffective(document: Mapping[str, Any], *, worker: bool) -> Iterator[Problem]:
    """
    Yield a problem for each value in a machine config document that has no effect or harms a node.

    The document can come from a patch or from a complete config. Documents with a `kind` are
    skipped.
    """
    if document.get("kind") is not None:
        return
    for path, value in _touched(document, _INEFFECTIVE):
        allowed, reason, fix = _INEFFECTIVE[path]
        # Kubelet arguments are strings, so "true" equals true.
        if value not in (None, DELETION) and as_text(value) != as_text(allowed):
            level: Level = WARNING if path.startswith("machine.install.") else "refused"
            yield Problem(path, show(value), reason, fix, level=level)
    if worker:
        # Talos updates a worker's labels, annotations and taints in one request, with the kubelet's
        # credentials. If the request has one entry that kubelets may not set, the NodeRestriction
        # admission plugin rejects all of it.
        for key, value in _entries(document, "machine.nodeLabels"):
            yield from _label_problem("machine.nodeLabels", key, value)
        for key, value in _entries(document, "machine.nodeTaints"):
            fix = "use the taints of workerPools, or talos.patches.controlPlanes"
            yield Problem(f"machine.nodeTaints[{key}]", show(value), _COSTS_LABELS, fix)
    yield from _registration_problems(document)
    yield from lifetime_problems(document)


def _registration_problems(document: Mapping[str, Any]) -> Iterator[Problem]:
    section = "machine.kubelet.extraArgs"
    arguments = _at(document, section)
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
    """
    Yield each of `paths` that a patch document sets or deletes, with its value.

    If the document deletes a parent of the path, the value is `{"$patch": "delete"}`.
    """
    for path in paths:
        value: Any = document
        for part in path.split("."):
            if isinstance(value, Mapping) and value.get("$patch") == "delete":
                yield path, DELETION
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
    """Return the keys and values of a mapping, except for those that the patch deletes."""
    entries = _at(document, path).items()
    return [(str(key), entry) for key, entry in entries if key != "$patch" and entry != DELETION]
