"""Update the taints of existing workers through the Kubernetes API.

A machine config change is not enough, because a kubelet sets taints only when it registers.
"""

from collections.abc import Iterable, Sequence

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.nodes import TAINTS
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import Taint, tolerations_of
from oxide_components.cluster.machine_config.config_diff import documents_by_name, taints_of
from oxide_components.common.formats.paths import value_at
from oxide_components.common.process.progress import stop_if_interrupted, wait_until

_CONFLICT_TIMEOUT = 60.0
"""Seconds to keep retrying while concurrent changes to the Node object cause conflicts."""


def evicting(config: str) -> list[Taint]:
    """Return a config's NoExecute taints, which delete pods regardless of their PDBs."""
    taints = taints_of(config)
    # Include `machine.nodeTaints`, which Talos sets on control planes. Each entry maps a taint's
    # key to `value:effect`, or only to the effect.
    of_talos = value_at(documents_by_name(config).get("", {}), "machine.nodeTaints")
    if isinstance(of_talos, dict):
        for key, text in of_talos.items():
            value, _, effect = str(text).rpartition(":")
            taints.append((key, value, effect))
    return [{"key": k, "value": v, "effect": e} for k, v, e in taints if e == "NoExecute"]


def added(wanted: Iterable[Taint], present: Iterable[Taint]) -> list[Taint]:
    """Return the `wanted` taints that are not in `present` with the same key, value and effect."""
    known = {(taint.get("key"), taint.get("value") or "", taint.get("effect")) for taint in present}
    return [
        taint for taint in wanted if (taint["key"], taint["value"], taint["effect"]) not in known
    ]


def survives(pod: Pod, taints: Sequence[Taint]) -> bool:
    """Return whether a pod tolerates all these NoExecute taints without a time limit."""
    matching = [tolerations_of(pod, taint) for taint in taints]
    limited = (
        toleration
        for tolerations in matching
        for toleration in tolerations
        if "tolerationSeconds" in toleration
    )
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
    Replace the taints of the old machine configs (`before`) with those of the new one (`after`).

    Taints that users or controllers have set are kept. `certain=False` checks the Node object even
    if the configs have the same taints, for example for those of the node's previous server.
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
        # Also remove the taints that the `oxide/taints` annotation lists. A killed run may have set
        # taints that are in neither the state nor the node's machine config.
        gone = known.union(node.own_taints.split(","))
        kept = [
            taint
            for taint in node.taints
            if f"{taint.get('key')}:{taint.get('effect')}" not in gone
        ]
        is_same = not added(wanted, node.taints) and len(kept + wanted) == len(node.taints)
        if is_same and node.own_taints in ("", own):
            return
        # Send the resourceVersion: the patch replaces the whole list, and must not overwrite a
        # concurrent change.
        metadata = {"resourceVersion": node.resource_version, "annotations": {TAINTS: own or None}}
        stop_if_interrupted(f"changing the taints of {name}")
        api.patch_node(name, {"metadata": metadata, "spec": {"taints": kept + wanted}})

    silence = (ApiUnavailableError,)
    wait_until(f"the taints of {name}", urn, _CONFLICT_TIMEOUT, change, interval=1, silence=silence)
