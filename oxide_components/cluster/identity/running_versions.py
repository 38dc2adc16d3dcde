"""Observes the Talos, Kubernetes and Cilium versions that a cluster runs."""

from collections.abc import Mapping, Sequence
from contextlib import suppress

from oxide_components.clients.kubernetes import cilium_agents
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.helm_history import HelmHistory
from oxide_components.common.facts.versions import parse
from oxide_components.engine.properties import (
    Properties,
    Secret,
    is_known,
    record,
)
from oxide_components.errors import OxideError

_TIMEOUT = 3.0

Versions = Mapping[str, str]
"""Maps `talos`, `kubernetes` and `cilium` to their versions."""


@record
class RunningVersionsProps(Properties):
    """The desired versions of a cluster, and the last observed ones."""

    desired: Versions
    nodes: Sequence[str] = ()
    kubeconfig: Secret = ""
    running: Versions | None = None


def observed_versions(props: RunningVersionsProps, *, is_finished: bool = False) -> Versions | None:
    """Return the running versions, or the last observed ones if the API is unreachable."""
    desired = props.desired
    last = props.running
    if not (props.kubeconfig and is_known(props.kubeconfig)):
        return last
    with suppress(OxideError):
        api = KubernetesApi(props.kubeconfig, _TIMEOUT)
        revision = HelmHistory(api, "cilium").newest()
        if not revision and last is None:
            # Cilium has never been installed, so the cluster is still being created.
            return desired
        nodes = [node for node in api.list_nodes() if node.name in props.nodes]
        is_deployed = is_finished or bool(revision and revision.status == "deployed")
        if is_deployed and not is_finished and last and last["cilium"] != desired["cilium"]:
            # Helm calls a revision deployed before its pods run.
            is_deployed = cilium_agents.rollout_reason(api) is None
        kubelets = [node.kubelet_version.removeprefix("v") for node in nodes]
        return {
            "talos": _behind([node.talos_version or "" for node in nodes], desired["talos"]),
            "kubernetes": _behind(kubelets, desired["kubernetes"]),
            "cilium": (desired if is_deployed else last or desired)["cilium"],
        }
    return last


def _behind(running: Sequence[str], desired: str) -> str:
    """
    Return the lowest version in `running` that differs from `desired`. Return `desired` if there is
    no such version.
    """
    others = {text: parse(text.removeprefix("v")) for text in running if text != desired}
    numbers = {text: version.numbers for text, version in others.items() if version}
    return min(numbers, key=numbers.__getitem__, default=desired)
