"""Taints of existing workers. A kubelet sets them only while it registers, so they are changed through the Kubernetes API."""

from collections.abc import Iterable, Sequence

from oxide_components.engine.progress import stop_if_interrupted, wait_until
from oxide_components.formats.paths import value_at
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.objects import TAINTS
from oxide_components.kubernetes.scheduling import Pod, Taint, tolerations_of
from oxide_components.talos.config_diff import documents_by_name, taints_of

_PATIENCE = 60.0
"""Seconds that the Node object may keep changing."""


def evicting(config: str) -> list[Taint]:
    """The NoExecute taints of a config. Kubernetes deletes pods for them, regardless of PDBs."""
    found = taints_of(config)
    # Talos sets these on control planes. Each is `value:effect`, or only the effect.
    of_talos = value_at(documents_by_name(config).get("", {}), "machine.nodeTaints")
    for key, text in of_talos.items() if isinstance(of_talos, dict) else ():
        value, _, effect = str(text).rpartition(":")
        found.append((key, value, effect))
    return [{"key": k, "value": v, "effect": e} for k, v, e in found if e == "NoExecute"]


def added(wanted: Iterable[Taint], present: Iterable[Taint]) -> list[Taint]:
    """The wanted taints that are not present with the same value."""
    known = {(one.get("key"), one.get("value") or "", one.get("effect")) for one in present}
    return [one for one in wanted if (one["key"], one["value"], one["effect"]) not in known]


def survives(pod: Pod, taints: Sequence[Taint]) -> bool:
    """Whether a pod tolerates NoExecute taints without a time limit."""
    matching = [tolerations_of(pod, taint) for taint in taints]
    limited = (one for found in matching for one in found if "tolerationSeconds" in one)
    return all(matching) and not any(limited)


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
    own = ",".join(f"{key}:{effect}" for key, _, effect in new)
    known = {f"{key}:{effect}" for taints in (new, *earlier) for key, _, effect in taints}
    wanted = [{"key": k, "value": v, "effect": e} for k, v, e in new]

    def change() -> None:
        if (node := api.node(name)) is None:
            return
        # A killed run may have set taints that neither the state nor the node's config has.
        gone = known.union(node.own_taints.split(","))
        kept = [one for one in node.taints if f"{one.get('key')}:{one.get('effect')}" not in gone]
        is_same = not added(wanted, node.taints) and len(kept + wanted) == len(node.taints)
        if is_same and node.own_taints in ("", own):
            return
        # The list is replaced as a whole, and a change that was made meanwhile may not get lost.
        metadata = {"resourceVersion": node.version, "annotations": {TAINTS: own or None}}
        stop_if_interrupted(f"changing the taints of {name}")
        api.patch_node(name, {"metadata": metadata, "spec": {"taints": kept + wanted}})

    silence = (ApiUnavailableError,)
    wait_until(f"the taints of {name}", urn, _PATIENCE, change, interval=1, silence=silence)
