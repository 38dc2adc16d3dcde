"""Taints of existing workers. A kubelet sets them only while it registers, so they are changed through the Kubernetes API."""

from collections.abc import Iterable

from oxide_components.engine.progress import wait_until
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.talos.config_diff import taints_of

_PATIENCE = 60.0
"""Seconds that the Node object may keep changing."""


def replace(
    api: KubernetesApi,
    name: str,
    urn: str | None,
    *,
    before: Iterable[str],
    after: str,
    certain: bool = True,
) -> None:
    """
    Give a node the taints of the config `after` in place of those of the configs `before`; foreign taints stay.

    Where its Node object was an earlier server's, it is not `certain` that it has the taints of one of these.
    """
    new = taints_of(after)
    earlier = [taints_of(config) for config in before]
    if certain and all(set(taints) == set(new) for taints in earlier):
        return
    gone = {(key, effect) for taints in (new, *earlier) for key, _, effect in taints}
    wanted = [{"key": k, "value": v, "effect": e} for k, v, e in new]

    def change() -> None:
        if (node := api.node(name)) is None:
            return
        kept = [
            taint for taint in node.taints if (taint.get("key"), taint.get("effect")) not in gone
        ]
        # The list is replaced as a whole, and a change that was made meanwhile may not get lost.
        version = {"resourceVersion": node.version}
        api.patch_node(name, {"metadata": version, "spec": {"taints": kept + wanted}})

    silence = (ApiUnavailableError,)
    wait_until(f"the taints of {name}", urn, _PATIENCE, change, interval=1, silence=silence)
