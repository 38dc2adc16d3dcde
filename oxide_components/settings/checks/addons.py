"""Validates the settings of Cilium and the add-ons: charts, values and dependencies."""

import os
import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain
from typing import Final

from oxide_components.common.facts.versions import (
    OLDEST_HCLOUD_CCM,
    OLDEST_HCLOUD_CSI,
    SAFE_HCLOUD_CSI,
    SAFE_HCLOUD_CSI_SINCE,
    parse,
    version_of,
)
from oxide_components.common.formats.paths import as_text, find, value_at
from oxide_components.common.formats.split_keys import split_keys
from oxide_components.errors import ONLY_NEW, WARNING, Problem
from oxide_components.messages.redaction import show
from oxide_components.settings.helm_switches import POD_ROUTES
from oxide_components.settings.patches.machine_config_patches import documents
from oxide_components.settings.patches.translation import translated_patches
from oxide_components.settings.policy import VALUE_NEED_2, unless_recorded
from oxide_components.settings.schema.charts import ENCRYPTED_VOLUMES, Chart
from oxide_components.settings.schema.declaration import settings_of
from oxide_components.settings.schema.invalid_values import until_invalid
from oxide_components.settings.schema.settings import Addons, Settings

from .helm_lists import storage_class_list_problems, toleration_warnings
from .helm_values import contradictions, user_weaknesses
from .manifest_size import MAX_MANIFEST_SIZE, oversized_manifest

_REPOSITORY: Final = re.compile(r"https?://[^\s/]\S*")
_PINNED_URL: Final = re.compile(r"https?://[^\s/#][^\s#]*#sha256=[0-9a-f]{64}")
_CONTROLLER: Final = ("addons.cloudController", "true")
_CSI_TAG: Final = "node.image.hcloudCSIDriver.tag"
_CSI_PROBLEMS: Final = "docs/storage.md#known-problems-of-the-csi-driver"
_SCHEDULING: Final = "cluster.allowSchedulingOnControlPlanes"
_ADD_NODES: Final = (
    f"set workers to 1 or more, or add a pool without taints, or enable {_SCHEDULING} in a patch"
)


def addon_problems(settings: Settings) -> Iterator[Problem]:
    """Yield problems for invalid chart sources and for Helm values that conflict with Oxide's."""
    yield from _cilium_problems(settings)
    for addon in settings_of(Addons):
        if isinstance(chart := settings.addons.given(addon.name), Chart):
            yield from _source_problems(f"addons.{addon.key}", chart)
            yield from _value_problems(f"addons.{addon.key}.values", chart, settings)
    yield from _old_controller_warning(settings)
    yield from _old_csi_driver_problem(settings)


@until_invalid()
def _old_controller_warning(settings: Settings) -> Iterator[Problem]:
    chart = settings.addons.cloud_controller
    if chart and _runs_older_image(chart, OLDEST_HCLOUD_CCM, "image.tag"):
        reason = "crashes with today's Hetzner API, so it initializes no node and updates no load balancer"
        fix = f"use {OLDEST_HCLOUD_CCM} or newer, or remove the key"
        yield Problem("addons.cloudController.version", chart.version, reason, fix, level=WARNING)


@until_invalid()
def _old_csi_driver_problem(settings: Settings) -> Iterator[Problem]:
    chart = settings.addons.csi
    if not chart or not _runs_older_image(chart, SAFE_HCLOUD_CSI, _CSI_TAG):
        return
    reason = "can mount or format the wrong device, if a node attaches several volumes"
    fix = f"remove the key, or use {SAFE_HCLOUD_CSI} or newer ({_CSI_PROBLEMS})"
    problem = Problem("addons.csi.version", chart.version, reason, fix)
    kubernetes = parse(settings.kubernetes_version)
    if _runs_older_image(chart, OLDEST_HCLOUD_CSI, _CSI_TAG):
        reason = "can format a volume that has data, if its device appears late on a node"
        yield unless_recorded(replace(problem, reason=reason))
    elif kubernetes and kubernetes.series < SAFE_HCLOUD_CSI_SINCE:
        fix = f"upgrade Kubernetes to {SAFE_HCLOUD_CSI_SINCE}, and then {fix}"
        yield replace(problem, fix=fix, level=WARNING)
    else:
        yield unless_recorded(problem, VALUE_NEED_2)


def _runs_older_image(chart: Chart, oldest: str, tag_path: str) -> bool:
    # A local chart ignores the version, and the values can select another image.
    if os.path.isdir(chart.chart) or value_at(chart.values, tag_path):
        return False
    version = parse(chart.version)
    return version is not None and version.numbers < version_of(oldest).numbers


@until_invalid()
def _cilium_problems(settings: Settings) -> Iterator[Problem]:
    cilium = settings.cilium
    yield from _source_problems("cilium", cilium)
    yield from _value_problems("cilium.values", cilium, settings)
    yield from _manifest_problems(cilium.gateway_api_manifest or "")
    for problem in contradictions(cilium.values, cilium):
        yield replace(problem, setting=f"cilium.values.{problem.setting}")


@until_invalid()
def _value_problems(path: str, chart: Chart, settings: Settings) -> Iterator[Problem]:
    for problem in split_keys(path, chart.values):
        yield replace(problem, level=ONLY_NEW)
    for problem in chain(
        user_weaknesses(type(chart).chart, chart.values, settings),
        storage_class_list_problems(chart, chart.values),
        toleration_warnings(chart, settings),
    ):
        yield replace(problem, setting=f"{path}.{problem.setting}")


@until_invalid()
def _source_problems(path: str, chart: Chart) -> Iterator[Problem]:
    """
    Yield errors if the `chart` and `repository` settings of a Helm chart are invalid or conflict.

    `path` is the setting that contains these two keys, such as `addons.csi`.
    """
    name = chart.chart
    repository = chart.repository
    if "://" in name and not name.startswith("oci://"):
        fix = (
            f"use a chart name with {path}.repository, a path such as "
            f"./charts/{type(chart).chart}, or oci://..."
        )
        yield Problem(f"{path}.chart", show(name), "is not a chart reference", fix)
    elif "/" in name and repository:
        reason = f"is set, but {path}.chart is already a path or an OCI reference"
        fix = f"remove {path}.repository, or set {path}.chart to the chart's name"
        yield Problem(f"{path}.repository", show(repository), reason, fix)
    elif repository and not _REPOSITORY.fullmatch(repository):
        reason = "is not the URL of a Helm repository"
        fix = f"use one like {chart.official}, or put an oci:// reference into {path}.chart"
        yield Problem(f"{path}.repository", show(repository), reason, fix)


def _manifest_problems(source: str) -> Iterator[Problem]:
    key = "cilium.gatewayApiManifest"
    if "://" in source:
        if not _PINNED_URL.fullmatch(source):
            fix = "write https://HOST/FILE.yaml#sha256=CHECKSUM, or the path of a file"
            yield Problem(key, show(source), "is not an HTTP(S) URL with a SHA-256 checksum", fix)
    elif source and not os.path.isfile(source):
        fix = (
            "use the path of a file with the Gateway API CRDs, or remove the key to use the "
            "official CRDs"
        )
        yield Problem(key, show(source), "is not a file", fix)
    elif source and os.path.getsize(source) > MAX_MANIFEST_SIZE:
        yield oversized_manifest(show(source))


def storage_class_problems(settings: Settings) -> Iterator[Problem]:
    csi = settings.addons.csi
    is_default = csi and csi.default_storage_class == ENCRYPTED_VOLUMES
    if csi and is_default and csi.encrypted_storage_class is False:
        key = "addons.csi.defaultStorageClass"
        switch = "addons.csi.encryptedStorageClass"
        reason = "is not a storage class of the CSI add-on"
        fix = f"use another class, or set {switch} to true"
        yield Problem(key, ENCRYPTED_VOLUMES, reason, fix, correction=(switch, "true"))


def node_address_problems(settings: Settings) -> Iterator[Problem]:
    """Yield an error if `cilium.nodeIpam` is enabled but nodes would have no ExternalIP."""
    network = settings.network
    # Talos excludes control planes from load balancers, unless they are the only nodes.
    public = network.public_workers if settings.worker_count else network.public_control_planes
    key = "cilium.nodeIpam"
    harm = "would give Services private IP addresses"
    if settings.cilium.node_ipam and not public:
        reason = (
            f"{harm}, because network.publicNodes is {network.public_nodes} and no node has an "
            "ExternalIP"
        )
        fix = (
            "remove it and use Services of type LoadBalancer (addons.cloudController), or set "
            "network.publicNodes to all in a new cluster"
        )
        yield Problem(key, "true", reason, fix)
    elif settings.cilium.node_ipam and settings.addons.cloud_controller is None:
        reason = f"{harm}, because only the cloud controller sets a node's ExternalIP"
        fix = "set addons.cloudController to true, or remove it"
        yield Problem(key, "true", reason, fix, correction=_CONTROLLER)


def cloud_controller_problems(settings: Settings) -> Iterator[Problem]:
    """Yield an error if the cloud controller's pod routes do not match `cilium.routingMode`."""
    controller = settings.addons.cloud_controller
    mode = settings.cilium.routing_mode
    wanted = mode == "native"
    if controller is not None:
        at, value = find(controller.values, f"env.{POD_ROUTES}.value") or ("", wanted)
        if as_text(value) != as_text(wanted):
            why = f"which {'needs' if wanted else 'does not use'} a route per node"
            if value is None:
                why = "because null selects the chart's default"
            reason = f"contradicts cilium.routingMode {mode}, {why}"
            fix = "remove it; Oxide sets it from cilium.routingMode"
            if as_text(value) == "true":
                fix += ", which a new cluster can set to native"
            yield Problem(f"addons.cloudController.values.{at}", show(value), reason, fix)
    elif wanted:
        reason = "needs a route per node in the Hetzner network, which the cloud controller creates"
        fix = "set addons.cloudController to true, or use tunnel"
        running_fix = "keep the mode of the last update. If that is native, enable the controller"
        yield Problem(
            "cilium.routingMode", mode, reason, fix, correction=_CONTROLLER, running_fix=running_fix
        )


def _are_open(settings: Settings, *, default: bool) -> bool:
    """
    Return whether control planes accept ordinary pods.

    The last patch that sets `cluster.allowSchedulingOnControlPlanes` decides. If no patch sets it,
    return `default`.
    """
    patches = translated_patches((*settings.talos.patches.all, *settings.patches_of()))
    patched_values = [
        value_at(document, _SCHEDULING) for patch in patches for document in documents(patch)
    ]
    return next((value for value in reversed(patched_values) if isinstance(value, bool)), default)


def scheduling_problems(settings: Settings) -> Iterator[Problem]:
    """Yield a warning if no node accepts pods without tolerations."""
    pools = [pool for pool in settings.pools if pool.size]
    has_room = any(pool.takes_any_pod for pool in settings.pools if pool.least)
    if has_room or _are_open(settings, default=not pools):
        return
    if pools:
        names = ",".join(pool.name for pool in pools)
        why = "control planes run ordinary pods only if there are no workers"
        reason = f"have taints that keep pods without tolerations off every worker, and {why}"
        yield Problem("workerPools", show(names), reason, _ADD_NODES, level=WARNING)
    elif not settings.most_workers:
        why = f"a patch sets {_SCHEDULING} to false or taints the control planes"
        reason = f"leaves no node for ordinary pods, because {why}"
        yield Problem("workers", "0", reason, _ADD_NODES, level=WARNING)
