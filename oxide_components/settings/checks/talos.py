"""Validates the `talos` settings: the image, the extensions and the combined patches."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Network
from typing import Any, Final

from oxide_components.common.facts import hetzner_limits
from oxide_components.common.facts.addressing import KUBELET_MAX_PODS
from oxide_components.common.facts.document_kinds import NEWER_TALOS
from oxide_components.common.facts.firewall_rules import is_private
from oxide_components.common.facts.image_factory import ISCSI_TOOLS, schematic_id, schematic_of
from oxide_components.common.facts.naming import api_hostname
from oxide_components.common.facts.ports import KUBERNETES_API_PORT
from oxide_components.errors import WARNING, Problem
from oxide_components.messages.redaction import show
from oxide_components.settings.patches.disk_encryption import has_disk_keys
from oxide_components.settings.patches.machine_config_patches import max_pods, user_patch_problems
from oxide_components.settings.patches.newer_documents import newer_parts
from oxide_components.settings.patches.translation import translated_patches
from oxide_components.settings.schema.invalid_values import InvalidSettingError, Placeholder, known
from oxide_components.settings.schema.settings import Settings

_CONTROL_PLANE: Final = 14 * 1024, 10 * 1024
_WORKER: Final = 6 * 1024, 4 * 1024
"""
Upper estimates of the size in bytes of a worker's machine config without user patches: first
uncompressed, then compressed. `_CONTROL_PLANE` has the estimates for a control plane.
"""


def extension_problems(settings: Settings) -> Iterator[Problem]:
    talos = settings.talos
    extensions = list(settings.talos.extensions)
    if talos.workload_isolation and ISCSI_TOOLS in extensions:
        key = "talos.workloadIsolation"
        reason = f"hides the host's iscsid ({ISCSI_TOOLS}) from pods"
        fix = "disable workload isolation if your storage driver needs iscsid, as Longhorn does"
        yield Problem(key, "true", reason, fix, correction=(key, "false"), level=WARNING)
    if extensions and talos.image:
        reason = "applies only to images that Oxide creates, but talos.image is set"
        fix = (
            "remove talos.image, or build your image with these extensions and set "
            "talos.schematicId to its schematic instead"
        )
        yield Problem("talos.extensions", show(extensions), reason, fix)
    elif extensions and talos.schematic_id != schematic_id(schematic_of(extensions)):
        reason = "results in a different schematic than talos.schematicId"
        fix = (
            "remove talos.schematicId, or choose the extensions for that schematic at "
            "factory.talos.dev instead"
        )
        yield Problem("talos.extensions", show(extensions), reason, fix)


def image_problems(settings: Settings) -> Iterator[Problem]:
    if settings.talos.image_id is not None and len(settings.architectures) > 1:
        reason = "is a single image, but the server types need both x86 and arm"
        fix = (
            "remove it to let Oxide create an image per architecture, or use a label selector "
            "that matches one for each"
        )
        yield Problem("talos.image", str(settings.talos.image_id), reason, fix)


def _patches(settings: Settings) -> dict[str, Sequence[str]]:
    """Return each list of patches that can be read, by the path of its setting."""
    own = settings.talos.patches
    patches: dict[str, Sequence[str]] = {
        "talos.patches.all": own.given("all"),
        "talos.patches.controlPlanes": own.given("control_planes"),
        "talos.patches.workers": own.given("workers"),
    }
    with suppress(InvalidSettingError):
        for index, pool in enumerate(settings.worker_pools):
            patches[f"workerPools[{index}].configPatches"] = pool.given("config_patches")
    return {path: texts for path, texts in patches.items() if not isinstance(texts, Placeholder)}


def patch_problems(settings: Settings) -> Iterator[Problem]:
    cluster = str(settings.given("cluster_name"))
    for path, texts in _patches(settings).items():
        is_for_workers = path != "talos.patches.controlPlanes"
        own: dict[str, Any] = known(lambda: _own_values(settings), {})
        if path != "talos.patches.all":
            own["machine.type"] = "worker" if is_for_workers else "controlplane"
        yield from user_patch_problems(path, texts, cluster, worker=is_for_workers, own=own)


def _own_values(settings: Settings) -> dict[str, Any]:
    """Return the values from the settings that a patch may repeat, by machine config path."""
    endpoint = f"https://{api_hostname(settings.cluster_name)}:{KUBERNETES_API_PORT}"
    control = _private_cidrs_around(settings.network.control_plane_subnet)
    worker = _private_cidrs_around(settings.network.worker_subnet)
    # A node has one address in the network, so the network's CIDR selects the same one.
    network = str(settings.network.cidr)
    return {
        "machine.kubelet.nodeIP": {"validSubnets": [*control, *worker, network]},
        "cluster.etcd.advertisedSubnets": [*control, network],
        "cluster.clusterName": settings.cluster_name,
        "cluster.controlPlane": {"endpoint": endpoint, "localAPIServerPort": KUBERNETES_API_PORT},
        "cluster.network.podSubnets": [str(settings.pod_cidr)],
        "cluster.network.serviceSubnets": [str(settings.service_cidr)],
        "cluster.controllerManager.extraArgs.node-cidr-mask-size-ipv4": (
            settings.network.node_cidr_mask_size
        ),
    }


def _private_cidrs_around(subnet: IPv4Network) -> list[str]:
    """These may include the pod and service CIDRs, from which Talos takes no node address."""
    wider = (str(subnet.supernet(new_prefix=length)) for length in range(subnet.prefixlen))
    return [str(subnet), *filter(is_private, wider)]


def encryption_problems(settings: Settings) -> Iterator[Problem]:
    """
    Yield an error for each patch that encrypts the system disk while `talos.diskEncryption` is
    enabled.

    Talos would add the patch's keys to the key that the setting configures, so that key would still
    unlock the disk.
    """
    if not settings.talos.disk_encryption:
        return
    key = "talos.diskEncryption"
    for path, texts in _patches(settings).items():
        for index, text in enumerate(texts):
            if has_disk_keys(text):
                reason = f"conflicts with {path}[{index}], which also encrypts the system disk"
                fix = f"remove the encryption from that patch, or disable {key}"
                yield Problem(key, "true", reason, fix, correction=(key, "false"))


def image_version_problems(settings: Settings) -> Iterator[Problem]:
    if settings.talos.image and (needed := _needed_talos(settings)):
        reason = f"must have Talos {needed} or newer, or new servers cannot read their config"
        fix = "check the image's Talos version, or remove the setting to let Oxide create an image"
        yield Problem("talos.image", show(settings.talos.image), reason, fix, level=WARNING)


def _needed_talos(settings: Settings) -> str | None:
    """Return the Talos version that the documents of the settings and patches need, if not 1.13."""
    has_own = settings.talos.workload_isolation or settings.talos.filesystem_trim
    texts = (*translated_patches(texts) for texts in _patches(settings).values())
    if parts := [*newer_parts(text) for text in texts]:
        return max(parts, key=lambda part: part.since.numbers).talos
    return str(NEWER_TALOS) if has_own else None


def pod_problems(settings: Settings) -> Iterator[Problem]:
    """Yield problems if a kubelet's `maxPods` exceeds the number of pod IP addresses per node."""
    mask = settings.network.node_cidr_mask_size
    addresses = settings.address_plan.pods_per_node
    patched_values = [
        (f"{key}[{index}] {path}", pods)
        for key, texts in _patches(settings).items()
        for index, text in enumerate(texts)
        for path, pods in max_pods(text)
    ]
    for path, pods in patched_values:
        if pods > addresses:
            reason = (
                f"is more than the {addresses} pod addresses that a node has with "
                f"network.nodeCidrMaskSize {mask}"
            )
            fix = f"use {addresses} or less, or a lower network.nodeCidrMaskSize in a new cluster"
            yield Problem(path, str(pods), reason, fix)
    is_lowered = any(limit for text in settings.talos.patches.all for limit in max_pods(text))
    if addresses < KUBELET_MAX_PODS and not is_lowered:
        reason = (
            f"gives a node {addresses} pod addresses, fewer than the {KUBELET_MAX_PODS} pods that "
            "its kubelet may start"
        )
        lower = "lower the kubelet's maxPods in talos.patches.all"
        fix = f"use a mask size of 25 or less, or {lower}"
        yield Problem(
            "network.nodeCidrMaskSize", str(mask), reason, fix, level=WARNING, running_fix=lower
        )


def user_data_problems(settings: Settings) -> Iterator[Problem]:
    """
    Yield errors for machine configs that exceed Hetzner's size limit for user data even when they
    are compressed.
    """
    own = settings.talos.patches
    limit = hetzner_limits.USER_DATA_LIMIT
    nodes = {
        "talos.patches.controlPlanes": ("a control plane", _CONTROL_PLANE, own.control_planes),
        "talos.patches.workers": ("a worker", _WORKER, own.workers),
    }
    for index, pool in enumerate(settings.worker_pools):
        texts = (*settings.patches_of(pool), *pool.labels.values(), *pool.annotations.values())
        node = f"a worker of pool {pool.name}"
        nodes[f"workerPools[{index}].configPatches"] = node, _WORKER, texts
    for path, (node, (plain, packed), texts) in nodes.items():
        added = "".join((*own.all, *texts))
        size = packed + len(hetzner_limits.packed(added))
        if plain + len(added.encode()) > limit and size > limit:
            reason = (
                f"is the compressed size of the machine config of {node} with all patches, but "
                f"Hetzner's limit is {limit}"
            )
            fix = "shorten the patches; put large files into an image or into the cluster instead"
            yield Problem(path, f"{size} bytes", reason, fix)
            if path == "talos.patches.workers":
                return
