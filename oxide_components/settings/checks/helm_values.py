"""
Detects user Helm values that conflict with Oxide's values, or that silently disable a safeguard
such as network policies or certificate verification.

For an existing cluster, a value that disables a safeguard is only a warning here, because the
cluster may already run with it. `helm_release` later rejects the value if the installed release
does not have it yet.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from oxide_components.common.facts.hetzner_limits import PRIVATE_NETWORK_MTU
from oxide_components.common.facts.naming import LABEL_CLUSTER
from oxide_components.common.facts.ports import KUBEPRISM_HOST
from oxide_components.common.formats.paths import as_text, find, value_at
from oxide_components.errors import ONLY_NEW, WARNING, Level, Problem
from oxide_components.messages.redaction import show
from oxide_components.settings.cilium_values import cilium_values, merge
from oxide_components.settings.helm_switches import MODES, switch_paths
from oxide_components.settings.schema.charts import CiliumModes
from oxide_components.settings.schema.invalid_values import known
lazy from oxide_components.settings.schema.settings import Settings

from .cilium_conflicts import agent_options, doubtful_values, encryption_gaps, startup_conflicts
from .helm_lists import capability_warnings


class _Harm(NamedTuple):
    """A test for harmful values at one Helm path, with the reason and fix to report."""

    is_done_by: Callable[[Any], bool]
    reason: str
    fix: str = "remove it"
    level: Level = ONLY_NEW


def _is(*texts: object) -> Callable[[Any], bool]:
    return lambda value: as_text(value) in map(as_text, texts)


def _is_not(*texts: object) -> Callable[[Any], bool]:
    return lambda value: as_text(value) not in map(as_text, texts)


_METADATA: Final = "reach Hetzner's metadata service and read the secrets in the machine configs"
_UNENFORCED: Final = f"would disable network policies, and pods could {_METADATA}"
_BLIND: Final = (
    "would keep Oxide from checking that a node's pod network is ready before it updates the "
    "next node"
)

_WIRED: Final = {
    "k8sServiceHost": "would disconnect Cilium from KubePrism at {}",
    "k8sServicePort": "would disconnect Cilium from KubePrism on port {}",
    "kubeProxyReplacement": (
        "would leave the cluster without a service proxy, because Talos runs no kube-proxy here"
    ),
    "autoDirectNodeRoutes": "does not work at Hetzner, where nodes reach each other only through a gateway",
    "cgroup.autoMount.enabled": "fails on Talos, which mounts cgroups itself",
    "rollOutCiliumPods": "would leave running agents with their old configuration",
}
"""
The paths of the Cilium Helm values that users must not override, each with the harm that an
override would do.
"""

_UNFIT: Final = {
    "ipam.mode": _Harm(
        lambda value: value != "kubernetes",
        "would ignore the pod CIDRs that Kubernetes assigns to nodes",
        "remove it; podCidr and network.nodeCidrMaskSize define the pod CIDRs",
    ),
    "ipv6.enabled": _Harm(_is(True), "needs an IPv6 pod CIDR, but podCidr is IPv4"),
    "ipv4.enabled": _Harm(
        _is_not(True), "leaves pods without IP addresses, because podCidr is IPv4"
    ),
    "securityContext.capabilities.ciliumAgent": _Harm(
        lambda value: "SYS_MODULE" in str(value),
        "requests SYS_MODULE, which Talos denies to all containers",
        "leave SYS_MODULE out",
    ),
}
"""
Tests for Cilium Helm values that are incompatible with the cluster's CIDRs or with Talos, by Helm
path.
"""

_AGENT_OPTIONS: Final = {
    "policy-audit-mode": _Harm(_is("true", ""), _UNENFORCED),
    "enable-policy": _Harm(_is("never"), _UNENFORCED),
    "enable-cilium-clusterwide-network-policy": _Harm(_is("false"), _UNENFORCED),
    "enable-non-default-deny-policies": _Harm(
        _is("false"),
        "would make the policy that blocks the metadata service block all other egress of pods too",
    ),
    "agent-not-ready-taint-key": _Harm(_is_not("node.cilium.io/agent-not-ready"), _BLIND),
}
"""
Tests for harmful values of the options of Cilium's agent, by option name. Users can set these
options with the Helm values `extraConfig`, `extraArgs` and `extraEnv`.
"""

_PROTECTIONS: Final = {
    "cilium": {
        "policyAuditMode": _Harm(_is("true"), _UNENFORCED),
        "policyEnforcementMode": _AGENT_OPTIONS["enable-policy"],
        "enableNonDefaultDenyPolicies": _AGENT_OPTIONS["enable-non-default-deny-policies"],
        "agentNotReadyTaintKey": _AGENT_OPTIONS["agent-not-ready-taint-key"],
        "hubble.tls.auto.method": _Harm(
            _is("helm"),
            "would break Hubble Relay after a year, because Helm does not renew its certificates",
            level=WARNING,
        ),
        "operator.setNodeTaints": _Harm(_is("false"), _BLIND),
        "operator.removeNodeTaints": _Harm(_is("false"), _BLIND),
        "MTU": _Harm(
            lambda value: str(value) not in map(str, range(1, PRIVATE_NETWORK_MTU + 1)),
            "would drop packets between nodes: the MTU of the private network is "
            f"{PRIVATE_NETWORK_MTU} bytes",
        ),
    },
    "hcloud-cloud-controller-manager": {
        "networking.enabled": _Harm(
            _is("false"), "would disable the cloud controller's support for the private network"
        ),
        "env.HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP.value": _Harm(
            _is_not("true"),
            "would make load balancers use the nodes' public IP addresses, where the firewall "
            "drops their requests",
            level=WARNING,
        ),
    },
    "hcloud-csi": {
        "node.hostNetwork": _Harm(
            _is_not("true"),
            "would block the CSI driver from the metadata service, which it needs to identify "
            "its server",
        ),
    },
    "metrics-server": dict.fromkeys(
        ("args", "defaultArgs"),
        _Harm(
            lambda value: "--kubelet-insecure-tls" in str(value),
            "would disable the verification of kubelet certificates, which are valid in this "
            "cluster",
            level=WARNING,
        ),
    ),
}
"""
Tests for Helm values that disable a safeguard or break a feature, by release name and Helm path.
Each release has the name of its official chart.
"""

_OWNED: Final[Mapping[str, tuple[str, str, Callable[[Settings], object]]]] = {
    "hcloud-cloud-controller-manager": (
        "env.HCLOUD_LOAD_BALANCERS_PRIVATE_SUBNET_IP_RANGE",
        "is set by Oxide from network.workerSubnet, so that a destroy can find the load "
        "balancers in that subnet",
        lambda settings: {"value": str(settings.network.worker_subnet)},
    ),
    "hcloud-csi": (
        f"controller.volumeExtraLabels.{LABEL_CLUSTER}",
        "is set by Oxide from clusterName, so that a destroy can find the volumes",
        lambda settings: settings.cluster_name,
    ),
}
"""The path of a value that Oxide sets, the reason and Oxide's value, by Helm release."""


def contradictions(values: Mapping[str, Any], modes: CiliumModes) -> Iterator[Problem]:
    """
    Yield an error for each of the user's Cilium Helm values that overrides a value which Oxide must
    control, or whose key has a dot instead of being nested.
    """
    reported = set()
    for key in values:
        if isinstance(key, str) and "." in key:
            reported.add(key)
            first, rest = key.split(".", 1)
            reason = "is set for a key with a dot in its name, which Helm does not read as a path"
            yield Problem(
                key,
                show(values[key]),
                reason,
                f"nest {rest} under {first}:",
                fix_without_keys="nest its parts",
            )
    for path, harm in (*_locked(values, modes), *_UNFIT.items()):
        match = find(values, path)
        # Report each value once, even if it replaces a mapping that contains several of these
        # paths.
        if match is None or match[0] in reported:
            continue
        at, value = match
        reason = harm.reason
        if value is None:
            reason = f"selects the chart's default, but Oxide must set {path}"
        elif at != path:
            reason = f"is not a mapping, but Oxide must set {path} inside it"
        elif not harm.is_done_by(value):
            continue
        reported.add(at)
        yield Problem(at, show(value), reason, harm.fix)


def own_cilium_values(settings: Settings) -> dict[str, Any]:
    """
    Return Oxide's own Helm values for Cilium, without the user's values.

    The result assumes one node and the default Cilium version, so use it only for validation.
    """
    return cilium_values(
        control_plane_count=1,
        worker_count=0,
        network_cidr=str(settings.network.cidr),
        pod_cidr=str(settings.pod_cidr),
        modes=settings.cilium,
    )


def cilium_agent_problems(settings: Settings) -> Iterator[Problem]:
    """Yield problems for values that stop Cilium's agents or do not fit the nodes' network."""
    cilium = settings.cilium
    own = own_cilium_values(settings)
    values = merge(own, cilium.values)
    for problem in startup_conflicts(values):
        yield replace(problem, setting=f"cilium.values.{problem.setting}")
    dropped = capability_warnings(cilium, own)
    doubtful = doubtful_values(values, settings.address_plan)
    for problem in (*doubtful, *encryption_gaps(values), *dropped):
        yield replace(problem, setting=f"cilium.values.{problem.setting}", level=WARNING)


def _locked(values: Mapping[str, Any], modes: CiliumModes) -> Iterator[tuple[str, _Harm]]:
    """
    Yield the path of each Cilium Helm value that users must not override, with a test that detects
    an override.

    The tests compare with Oxide's values for a dummy cluster. That is enough, because the values at
    these paths do not depend on the node counts or CIDRs.
    """
    own = cilium_values(
        control_plane_count=1, worker_count=0, network_cidr="", pod_cidr="", modes=modes
    )
    skips_gateways = values.get("directRoutingSkipUnreachable") is True
    for path, reason in _WIRED.items():
        if path == "autoDirectNodeRoutes" and skips_gateways and modes.routing_mode == "native":
            continue
        value = value_at(own, path)
        # Where Oxide's value is false, reject only true. Helm also treats other values, such as 0,
        # as false.
        same = (value, "127.0.0.1") if value == KUBEPRISM_HOST else (value,)
        differs = _is(True) if value is False else _is_not(*same)
        yield path, _Harm(differs, reason.format(value))
    for key in MODES:
        # `ModeSelection` judges the values of these paths. Only their deletion is left to reject.
        who = "a new cluster" if key == "routingMode" else "you"
        deletion = _Harm(lambda _: False, "", f"remove it; {who} can set cilium.{key}")
        yield from ((path, deletion) for path in switch_paths(key))


def user_weaknesses(
    release: str, values: Mapping[str, Any], settings: Settings
) -> Iterator[Problem]:
    """
    Yield problems for the user's values of a Helm release that disable a safeguard, such as network
    policies, or that differ from a value that Oxide must set.
    """
    if release in _OWNED:
        path, reason, own = _OWNED[release]
        at, value = find(values, path) or ("", None)
        if at == path and value != known(lambda: own(settings)):
            yield Problem(path, show(value), reason, level=ONLY_NEW)
    yield from _undone_protections(release, values)


def weaknesses(release: str, values: Mapping[str, Any]) -> Iterator[Problem]:
    """
    Yield problems for values of a Helm release that disable a safeguard, such as network policies,
    or that keep Cilium's agents from starting.

    `values` are the user's values merged into Oxide's.
    """
    yield from _undone_protections(release, values)
    if release == "cilium":
        yield from startup_conflicts(values)


def _undone_protections(release: str, values: Mapping[str, Any]) -> Iterator[Problem]:
    for path, harm in _PROTECTIONS.get(release, {}).items():
        match = find(values, path)
        if match and match[0] == path and harm.is_done_by(match[1]):
            yield Problem(path, show(match[1]), harm.reason, level=harm.level)
    if release != "cilium":
        return
    for path, option, value in agent_options(values):
        if option in _AGENT_OPTIONS and _AGENT_OPTIONS[option].is_done_by(value):
            harm = _AGENT_OPTIONS[option]
            yield Problem(path, f"{option} {show(value)}", harm.reason, level=harm.level)
