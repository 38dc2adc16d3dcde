"""Helm values of the user that contradict what Oxide wires together, or undo without a word what it protects or relies on.

Clusters that exist may have the latter. There they are no more than a warning, and what is new of them the release itself refuses.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from oxide_components.errors import ONLY_NEW, WARNING, Problem, show
from oxide_components.facts.hetzner_limits import PRIVATE_NETWORK_MTU
from oxide_components.facts.naming import LABEL_CLUSTER
from oxide_components.formats.paths import as_text, find, value_at
from oxide_components.settings.cilium_values import cilium_values, merge
from oxide_components.settings.schema.charts import CiliumModes
from oxide_components.settings.schema.settings import Settings

from .cilium_conflicts import agent_options, doubtful_values, startup_conflicts


class _Harm(NamedTuple):
    """What is wrong with some values at a path."""

    is_done_by: Callable[[Any], bool]
    reason: str
    fix: str = "remove it"


def _is(*texts: object) -> Callable[[Any], bool]:
    return lambda value: as_text(value) in map(as_text, texts)


def _is_not(text: object) -> Callable[[Any], bool]:
    return lambda value: as_text(value) != as_text(text)


_METADATA: Final = "reach Hetzner's metadata service and, in it, the secrets of the machine configs"
_UNENFORCED: Final = f"would switch network policies off, and pods could {_METADATA}"
_BLIND: Final = (
    "would hide from Oxide whether a node's pods have a network before it touches the next node"
)

_WIRED: Final = {
    "k8sServiceHost": "would take Cilium away from KubePrism at {}",
    "k8sServicePort": "would take Cilium away from KubePrism on port {}",
    "kubeProxyReplacement": "would leave the cluster without a service proxy, because Talos runs no kube-proxy here",
    "autoDirectNodeRoutes": "fails at Hetzner, where nodes reach each other through a gateway",
    "cgroup.autoMount.enabled": "fails on Talos, which mounts cgroups itself",
    "rollOutCiliumPods": "would leave running agents with the configuration that they have started with",
}
"""Values of Cilium's chart that have to stay as Oxide sets them, and what a different one does."""

_DECIDED: Final = {
    "routingMode": ("routingMode",),
    "encryption": ("encryption.enabled", "encryption.type"),
    "hubble": ("hubble.enabled", "hubble.relay.enabled", "hubble.ui.enabled"),
    "gatewayApi": ("gatewayAPI.enabled",),
    "egressGateway": ("egressGateway.enabled",),
    "bandwidthManager": ("bandwidthManager.enabled",),
    "nodeIpam": ("nodeIPAM.enabled",),
}
"""More of them, by the setting that decides them."""

_UNFIT: Final = {
    "ipam.mode": _Harm(
        lambda value: value != "kubernetes",
        "would ignore the pod ranges that Kubernetes gives to nodes",
        "remove it; podCidr and network.nodeCidrMaskSize decide the ranges",
    ),
    "ipv6.enabled": _Harm(_is(True), "needs IPv6 pod ranges, and podCidr is IPv4"),
    "ipv4.enabled": _Harm(_is_not(True), "leaves pods without addresses, because podCidr is IPv4"),
    "securityContext.capabilities.ciliumAgent": _Harm(
        lambda value: "SYS_MODULE" in str(value),
        "asks for SYS_MODULE, which Talos grants to no container",
        "leave SYS_MODULE out",
    ),
}
"""Values that do not fit the ranges of the cluster, or Talos."""

_AGENT_OPTIONS: Final = {
    "policy-audit-mode": _Harm(_is("true", ""), _UNENFORCED),
    "enable-policy": _Harm(_is("never"), _UNENFORCED),
    "enable-cilium-clusterwide-network-policy": _Harm(_is("false"), _UNENFORCED),
    "enable-non-default-deny-policies": _Harm(
        _is("false"),
        "would let the policy for the metadata service cut pods off from everything else as well",
    ),
    "agent-not-ready-taint-key": _Harm(_is_not("node.cilium.io/agent-not-ready"), _BLIND),
}
"""Options of Cilium's agent, which three other values of the chart set as well."""

_PROTECTIONS: Final = {
    "cilium": {
        "policyAuditMode": _Harm(_is("true"), _UNENFORCED),
        "policyEnforcementMode": _AGENT_OPTIONS["enable-policy"],
        "enableNonDefaultDenyPolicies": _AGENT_OPTIONS["enable-non-default-deny-policies"],
        "agentNotReadyTaintKey": _AGENT_OPTIONS["agent-not-ready-taint-key"],
        "hubble.tls.auto.method": _Harm(
            _is("helm"), "would end Hubble's relay after a year, because Helm renews no certificate"
        ),
        "operator.setNodeTaints": _Harm(_is("false"), _BLIND),
        "operator.removeNodeTaints": _Harm(_is("false"), _BLIND),
        "MTU": _Harm(
            lambda value: str(value) not in map(str, range(1, PRIVATE_NETWORK_MTU + 1)),
            f"would lose packets between nodes: the private network carries {PRIVATE_NETWORK_MTU} bytes",
        ),
    },
    "hcloud-cloud-controller-manager": {
        "networking.enabled": _Harm(_is("false"), "would take the controller out of the network"),
        "env.HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP.value": _Harm(
            _is_not("true"),
            "would send load balancers to public addresses, where the firewall drops their requests",
        ),
    },
    "hcloud-csi": {
        "node.hostNetwork": _Harm(
            _is_not("true"),
            "would keep the driver from the metadata service, where it learns which server it runs on",
        ),
    },
    "metrics-server": dict.fromkeys(
        ("args", "defaultArgs"),
        _Harm(
            lambda value: "--kubelet-insecure-tls" in str(value),
            "would trust whoever answers for a kubelet, and kubelets have certificates here",
        ),
    ),
}
"""By the name of a release, which is that of the official chart: what does harm at which path."""

_OWNED: Final = {
    "hcloud-cloud-controller-manager": (
        "env.HCLOUD_LOAD_BALANCERS_PRIVATE_SUBNET_IP_RANGE",
        "is set from network.workerSubnet, where a destroy looks for load balancers",
    ),
    "hcloud-csi": (
        f"controller.volumeExtraLabels.{LABEL_CLUSTER}",
        "is set from clusterName, by which a destroy finds volumes",
    ),
}
"""By the name of a release: a path that is Oxide's alone, and why."""


def contradictions(values: Mapping[str, Any], modes: CiliumModes) -> Iterator[Problem]:
    """What in the user's values for Cilium would break what Oxide wires together, or contradicts the settings that decide it."""
    told = set()
    for key in values:
        if isinstance(key, str) and "." in key:
            told.add(key)
            first, rest = key.split(".", 1)
            reason = "has a dot in its name, and Helm values are nested"
            yield Problem(key, show(values[key]), reason, f"write {first}: with {rest} below it")
    for path, harm in (*_locked(modes), *_UNFIT.items()):
        found = find(values, path)
        # One value may stand in place of several.
        if found is None or found[0] in told:
            continue
        at, value = found
        reason = harm.reason
        if value is None:
            reason = f"means the chart's own default, and Oxide decides {path}"
        elif at != path:
            reason = f"is not a mapping, and Oxide decides {path} below it"
        elif not harm.is_done_by(value):
            continue
        told.add(at)
        yield Problem(at, show(value), reason, harm.fix)


def own_cilium_values(settings: Settings) -> dict[str, Any]:
    """Oxide's values for Cilium, except those that depend on the cluster's size and version."""
    return cilium_values(
        control_plane_count=1,
        worker_count=0,
        network_cidr=str(settings.network.cidr),
        pod_cidr=str(settings.pod_cidr),
        modes=settings.cilium,
    )


def cilium_agent_problems(settings: Settings) -> Iterator[Problem]:
    """Values that stop Cilium's agents, or that do not fit the nodes' network."""
    cilium = settings.cilium
    if any(contradictions(cilium.values, cilium)):
        # These are reported already, and would cause follow-up errors here.
        return
    own = own_cilium_values(settings)
    values = merge(own, cilium.values)
    for problem in startup_conflicts(values):
        yield replace(problem, setting=f"cilium.values.{problem.setting}", level=ONLY_NEW)
    for problem in doubtful_values(values, own):
        yield replace(problem, setting=f"cilium.values.{problem.setting}", level=WARNING)


def _locked(modes: CiliumModes) -> Iterator[tuple[str, _Harm]]:
    """Paths that have to keep Oxide's own value. The size and the ranges of a cluster decide none of them."""
    own = cilium_values(
        control_plane_count=1, worker_count=0, network_cidr="", pod_cidr="", modes=modes
    )
    for path, reason in _WIRED.items():
        value = value_at(own, path)
        # Helm has several forms of off, such as 0.
        differs = _is(True) if value is False else _is_not(value)
        yield path, _Harm(differs, reason.format(value))
    for key, paths in _DECIDED.items():
        reason = f"contradicts cilium.{key}, which also sees to what that needs"
        fix = f"remove it and set cilium.{key}"
        yield from ((path, _Harm(_is_not(value_at(own, path)), reason, fix)) for path in paths)


def user_weaknesses(release: str, values: Mapping[str, Any]) -> Iterator[Problem]:
    """What the user's part of a release's values undoes."""
    path, reason = _OWNED.get(release, ("", ""))
    if path and (found := find(values, path)) and found[0] == path:
        yield Problem(path, show(found[1]), reason)
    yield from _undone_protections(release, values)


def weaknesses(release: str, values: Mapping[str, Any]) -> Iterator[Problem]:
    """What all values of a release undo or break, Oxide's and the user's."""
    yield from _undone_protections(release, values)
    if release == "cilium":
        yield from startup_conflicts(values)


def _undone_protections(release: str, values: Mapping[str, Any]) -> Iterator[Problem]:
    for path, harm in _PROTECTIONS.get(release, {}).items():
        found = find(values, path)
        if found and found[0] == path and harm.is_done_by(found[1]):
            yield Problem(path, show(found[1]), harm.reason)
    for path, option, value in agent_options(values) if release == "cilium" else ():
        if option in _AGENT_OPTIONS and _AGENT_OPTIONS[option].is_done_by(value):
            yield Problem(path, f"{option} {show(value)}", _AGENT_OPTIONS[option].reason)
