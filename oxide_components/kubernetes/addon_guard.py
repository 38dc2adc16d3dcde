"""Which add-ons can be switched off: not while something in the cluster lives on them."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from oxide_components.errors import OxideError, listed
from oxide_components.settings.schema.charts import ENCRYPTED_VOLUMES

from .api import LOOK_UP_TIMEOUT, KubernetesApi

CLOUD_CONTROLLER = "cloudController"
CSI = "csi"
ENCRYPTION = "csi.encryptedStorageClass"

CSI_DRIVER = "csi.hetzner.cloud"
"""Name of Hetzner's CSI driver in PersistentVolumes."""


class _Users(NamedTuple):
    """What in the cluster lives on an add-on."""

    kind: str
    """One of the core API group."""
    are: Callable[[Mapping[str, Any]], bool]
    """Whether an object of this spec is one."""
    refusal: str
    """Why they keep the add-on, with their `{count}` and their `{names}`, and the fix."""


_FREE_VOLUMES = "Delete their claims (kubectl get pvc -A) and wait until the volumes are gone, or switch it on again"

_USERS = {
    CLOUD_CONTROLLER: _Users(
        "Service",
        # One with a class of its own has another keeper.
        lambda spec: spec.get("type") == "LoadBalancer" and not spec.get("loadBalancerClass"),
        "{count} of type LoadBalancer would keep load balancers that no controller manages and you pay for ({names}). "
        "Delete them or change their type, or switch it on again",
    ),
    CSI: _Users(
        "PersistentVolume",
        lambda spec: (spec.get("csi") or {}).get("driver") == CSI_DRIVER,
        f"{{count}} of {CSI_DRIVER} could be neither mounted nor deleted any more ({{names}}). {_FREE_VOLUMES}",
    ),
    ENCRYPTION: _Users(
        "PersistentVolume",
        lambda spec: spec.get("storageClassName") == ENCRYPTED_VOLUMES,
        f"the passphrase would go with it, and {{count}} of {ENCRYPTED_VOLUMES} could never be opened again ({{names}}). "
        f"{_FREE_VOLUMES}",
    ),
}


def switch_off_refusals(before: Sequence[str], after: Sequence[str], kubeconfig: str) -> list[str]:
    """Why add-ons cannot be switched off, one text for each with the fix. Asks the cluster only if one is."""
    gone = [name for name in before if name not in after]
    if CSI in gone:
        # Its volumes are the encrypted ones as well.
        gone = [name for name in gone if name != ENCRYPTION]
    refusals = []
    for name in gone:
        users = _USERS[name]
        path = f"/api/v1/{users.kind.lower()}s"
        try:
            found = KubernetesApi(kubeconfig, timeout=LOOK_UP_TIMEOUT).items(path)
        except OxideError as error:
            refusals.append(
                f"oxide:addons.{name} cannot be switched off: whether anything needs it cannot be found out, the cluster does "
                f"not answer: {error}. Switch it on again, or repair the cluster first"
            )
            continue
        if names := [_name(one["metadata"]) for one in found if users.are(one["spec"])]:
            count = f"{len(names)} {users.kind}{'s' if len(names) > 1 else ''}"
            reason = users.refusal.format(count=count, names=listed(names, 5, " and "))
            refusals.append(f"oxide:addons.{name} cannot be switched off: {reason}")
    return refusals


def _name(metadata: Mapping[str, Any]) -> str:
    namespace = metadata.get("namespace")
    return f"{namespace}/{metadata['name']}" if namespace else str(metadata["name"])
