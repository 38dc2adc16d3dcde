"""Reject disabling an add-on while Services or PersistentVolumes still depend on it."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.kubernetes.services import Service
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.common.facts.naming import ENCRYPTION_SECRET
from oxide_components.errors import OxideError, counted, listed

CLOUD_CONTROLLER = "cloudController"
CSI = "csi"
ENCRYPTION = "csi.encryptedStorageClass"

CSI_DRIVER = "csi.hetzner.cloud"
"""Name of Hetzner's CSI driver in PersistentVolumes."""


class _Users(NamedTuple):
    """
    Describes how to find the Kubernetes objects that depend on an add-on, and the error to report
    if the add-on is disabled while such objects exist.
    """

    kind: type[KubeObject]
    are: Callable[[Any], bool]
    """Returns whether an object of that kind depends on the add-on."""
    refusal: str
    """Template of the error message, with the placeholders `{count}` and `{names}`."""


_FREE_VOLUMES = (
    "Keep the setting enabled. If you no longer need their data, delete their PVCs "
    "(kubectl get pvc -A), and then the released volumes with the commands that `oxide diagnose` "
    "prints"
)


def uses_passphrase(volume: PersistentVolume) -> bool:
    """Return whether Oxide's passphrase encrypts the volume."""
    secret = volume.publish_secret
    return secret is not None and secret.qualified_name == f"kube-system/{ENCRYPTION_SECRET}"


_USERS = {
    CLOUD_CONTROLLER: _Users(
        Service,
        lambda service: service.has_balancer,
        "{count} of type LoadBalancer would leave behind unmanaged load balancers that are still "
        "billed ({names}). Delete these Services, change their type, or keep the setting enabled",
    ),
    CSI: _Users(
        PersistentVolume,
        lambda volume: volume.driver == CSI_DRIVER,
        f"without the CSI driver, {{count}} of {CSI_DRIVER} could no longer be mounted or deleted "
        f"({{names}}). {_FREE_VOLUMES}",
    ),
    ENCRYPTION: _Users(
        PersistentVolume,
        uses_passphrase,
        "that would delete the encryption passphrase, so {count} could never be decrypted again "
        f"({{names}}). {_FREE_VOLUMES}",
    ),
}


def switch_off_refusals(before: Sequence[str], after: Sequence[str], kubeconfig: str) -> list[str]:
    """
    Return an error message for each add-on that is being disabled but is still in use.

    `before` lists the add-ons that were enabled in the last run, and `after` those that are enabled
    now. The cluster is queried only if an add-on is being disabled.
    """
    gone = [name for name in before if name not in after]
    if CSI in gone:
        # The CSI check already covers the encrypted volumes.
        gone = [name for name in gone if name != ENCRYPTION]
    refusals = []
    for name in gone:
        users = _USERS[name]
        try:
            resources = KubernetesApi(kubeconfig, timeout=QUICK_API_TIMEOUT).all(users.kind)
        except OxideError as error:
            refusals.append(
                f"oxide:addons.{name} cannot be disabled: Oxide cannot check whether it is in "
                f"use, because the cluster does not answer: {error}. Repair the cluster first, "
                "or keep the setting enabled"
            )
            continue
        names = [resource.qualified_name for resource in resources if users.are(resource)]
        if names:
            count = counted(len(names), users.kind.__name__)
            reason = users.refusal.format(count=count, names=listed(names, 5, " and "))
            refusals.append(f"oxide:addons.{name} cannot be disabled: {reason}")
    return refusals
