"""
Detects combinations of Helm values that make Cilium's agent exit at startup.

The chart accepts these combinations, and the update would fail only after some nodes have lost
their agent. The rules come from these directories of cilium/cilium:
pkg/kpr/initializer, daemon/cmd, pkg/egressgateway and pkg/datapath/linux/bandwidth.
"""

import fnmatch
import re
from collections.abc import Iterator, Mapping
from ipaddress import IPv4Network
from typing import Any, Final

from oxide_components.common.facts.addressing import RFC1918, AddressPlan
from oxide_components.common.formats.paths import as_text, list_at, value_at
from oxide_components.errors import ONLY_NEW, Problem
from oxide_components.messages.redaction import show
from oxide_components.settings.policy import never_failing

_OPTIONS: Final = {
    "routing-mode": ("routingMode", "tunnel"),
    "tunnel-protocol": ("tunnelProtocol", "vxlan"),
    "tunnel-port": ("tunnelPort", ""),
    "bpf-lb-acceleration": ("loadBalancer.acceleration", "disabled"),
    "bpf-lb-mode": ("loadBalancer.mode", "snat"),
    "bpf-lb-mode-annotation": ("bpf.lbModeAnnotation", "false"),
    "bpf-lb-dsr-dispatch": ("loadBalancer.dsrDispatch", "opt"),
    "install-no-conntrack-iptables-rules": ("installNoConntrackIptablesRules", "false"),
    "enable-bpf-masquerade": ("bpf.masquerade", "false"),
    "enable-ipv4-masquerade": ("enableIPv4Masquerade", "true"),
    "enable-ip-masq-agent": ("ipMasqAgent.enabled", "false"),
    "enable-egress-gateway": ("egressGateway.enabled", "false"),
    "enable-host-firewall": ("hostFirewall.enabled", "false"),
    "enable-host-legacy-routing": ("bpf.hostLegacyRouting", "false"),
    "enable-bandwidth-manager": ("bandwidthManager.enabled", "false"),
    "enable-bbr": ("bandwidthManager.bbr", "false"),
    "enable-bbr-hostns-only": ("bandwidthManager.bbrHostNamespaceOnly", "false"),
    "ipv4-native-routing-cidr": ("ipv4NativeRoutingCIDR", ""),
    "devices": ("devices", ""),
}
"""
Maps options of Cilium's agent to the Helm value that sets the option and the option's default.
"""

VXLAN_PORT: Final = 8472
_TUNNEL_PORTS: Final = {"vxlan": VXLAN_PORT, "geneve": 6081}
_ARGUMENT: Final = re.compile(r"--([\w-]+)(?:=(.*))?")
_STOPS: Final = "stops Cilium's agents from starting"


def agent_options(values: Mapping[str, Any]) -> Iterator[tuple[str, str, object]]:
    """
    Yield the options of Cilium's agent that the Helm values `extraConfig`, `extraEnv` and
    `extraArgs` set. Each item is the path of the Helm value, the option's name and its value.
    """
    config = values.get("extraConfig")
    if isinstance(config, Mapping):
        for option, value in config.items():
            yield f"extraConfig.{option}", str(option), value
    for variable in list_at(values, "extraEnv"):
        if isinstance(variable, Mapping):
            name = str(variable.get("name")).removeprefix("CILIUM_").lower().replace("_", "-")
            yield "extraEnv", name, variable.get("value")
    for argument in list_at(values, "extraArgs"):
        if match := _ARGUMENT.fullmatch(str(argument)):
            yield "extraArgs", match[1], match[2] or ""


class Agent:
    """The effective options of Cilium's agent, derived from a release's merged Helm values."""

    def __init__(self, values: Mapping[str, Any]) -> None:
        self._given = {name: (path, value_at(values, path)) for name, (path, _) in _OPTIONS.items()}
        for path, option, value in agent_options(values):
            # A flag without a value is enabled.
            self._given[option] = path, True if (path, value) == ("extraArgs", "") else value
        encryption = value_at(values, "encryption.enabled"), value_at(values, "encryption.type")
        self.uses_ipsec = tuple(map(as_text, encryption)) == ("true", "ipsec")

    def __getitem__(self, option: str) -> str:
        value = self._given[option][1]
        return _OPTIONS[option][1] if value in (None, "", []) else as_text(value)

    def has(self, option: str) -> bool:
        return self[option] == "true"

    def problem(self, option: str, reason: str, fix: str = "remove it") -> Problem:
        """Build a `Problem` for the Helm value that sets an agent option."""
        path, value = self._given[option]
        return Problem(path, show(value), reason, fix, level=ONLY_NEW)

    @property
    def tunnel_port(self) -> int:
        """UDP port of the tunnel between nodes; 0 if there is none."""
        # The egress gateway uses the tunnel with native routing, too.
        if self["routing-mode"] == "native" and not self.has("enable-egress-gateway"):
            return 0
        if re.fullmatch("[1-9][0-9]{0,4}", self["tunnel-port"]):
            return int(self["tunnel-port"])
        return _TUNNEL_PORTS.get(self["tunnel-protocol"], 0)


def startup_conflicts(values: Mapping[str, Any]) -> Iterator[Problem]:
    """
    Yield problems for values that stop the agent from starting.

    `values` are the user's values merged into Oxide's.
    """
    agent = Agent(values)
    is_tunnel = agent["routing-mode"] != "native"
    yield from _load_balancer_conflicts(agent, is_tunnel=is_tunnel)
    yield from _masquerading_conflicts(agent)
    if is_tunnel and agent.has("install-no-conntrack-iptables-rules"):
        reason = f"{_STOPS}, because it requires native routing and cilium.routingMode is tunnel"
        yield agent.problem("install-no-conntrack-iptables-rules", reason)
    if agent.uses_ipsec and agent.has("enable-host-firewall"):
        reason = f"{_STOPS}, because the host firewall does not work with IPsec"
        fix = "remove it, or change the encryption from ipsec to wireguard"
        yield agent.problem("enable-host-firewall", reason, fix)
    uses_bbr = agent.has("enable-bandwidth-manager") and agent.has("enable-bbr")
    is_legacy = agent.has("enable-host-legacy-routing") or (
        agent.has("enable-ipv4-masquerade") and not agent.has("enable-bpf-masquerade")
    )
    if uses_bbr and is_legacy and not agent.has("enable-bbr-hostns-only"):
        reason = (
            f"{_STOPS}, because BBR requires BPF host routing, which IPsec, "
            "bpf.hostLegacyRouting and masquerading with iptables disable"
        )
        yield agent.problem("enable-bbr", reason)
    cidr = agent["ipv4-native-routing-cidr"]
    is_required = not is_tunnel and agent.has("enable-ipv4-masquerade")
    if (cidr or (is_required and not agent.has("enable-ip-masq-agent"))) and not _is_cidr(cidr):
        yield agent.problem("ipv4-native-routing-cidr", f"is not an IPv4 CIDR, which {_STOPS}")


def _load_balancer_conflicts(agent: Agent, *, is_tunnel: bool) -> Iterator[Problem]:
    if agent["tunnel-protocol"] not in _TUNNEL_PORTS:
        yield agent.problem("tunnel-protocol", _STOPS, "use vxlan or geneve")
    if agent["bpf-lb-mode"] not in ("snat", "dsr", "hybrid"):
        yield agent.problem("bpf-lb-mode", _STOPS, "use snat, or remove it")
        return
    option = "bpf-lb-mode-annotation" if agent["bpf-lb-mode"] == "snat" else "bpf-lb-mode"
    if agent[option] not in ("dsr", "hybrid", "true"):
        return
    protocol = agent["tunnel-protocol"]
    dispatch = agent["bpf-lb-dsr-dispatch"]
    if (is_tunnel or dispatch == "geneve") and (protocol, dispatch) != ("geneve", "geneve"):
        reason = f"{_STOPS}, because direct server return through a tunnel requires Geneve"
        fix = "remove it, or set both tunnelProtocol and loadBalancer.dsrDispatch to geneve"
        yield agent.problem(option, reason, fix)


def _masquerading_conflicts(agent: Agent) -> Iterator[Problem]:
    features = {
        "enable-egress-gateway": "cilium.egressGateway",
        "enable-ip-masq-agent": "ipMasqAgent",
    }
    if agent.has("enable-ipv4-masquerade"):
        features["install-no-conntrack-iptables-rules"] = "installNoConntrackIptablesRules"
    feature = next((name for option, name in features.items() if agent.has(option)), None)
    for option in ("enable-bpf-masquerade", "enable-ipv4-masquerade"):
        if feature and not agent.has(option):
            yield agent.problem(option, f"{_STOPS}, because {feature} requires BPF masquerading")


@never_failing()
def doubtful_values(values: Mapping[str, Any], plan: AddressPlan) -> Iterator[Problem]:
    """
    Yield problems for Cilium Helm values that do not fit this cluster's network, and were probably
    copied from another cluster: `ipv4NativeRoutingCIDR` and `devices`.

    `values` are the user's values merged into Oxide's.
    """
    agent = Agent(values)
    cidr = agent["ipv4-native-routing-cidr"]
    if _is_cidr(cidr) and not _needs_no_masquerading(IPv4Network(cidr, strict=False), plan):
        expected = plan.network if plan.native_routing else plan.pods
        reason = (
            f"replaces {expected} and may break pod traffic: packets to this CIDR keep the pod's "
            "source address, and Hetzner drops them if it has no route for that address"
        )
        yield agent.problem("ipv4-native-routing-cidr", reason)
    devices = set(re.findall(r"[\w.+!-]+", agent["devices"]))
    patterns = [fnmatch.translate(device.replace("+", "*")) for device in devices]
    if devices and not all(re.fullmatch("|".join(patterns), link) for link in ("eth0", "eth1")):
        reason = (
            "leaves out eth0 or eth1, the interfaces of a node: services and masquerading work "
            "only on the listed devices"
        )
        yield agent.problem("devices", reason, "remove it, and Cilium detects them")


@never_failing()
def encryption_gaps(values: Mapping[str, Any]) -> Iterator[Problem]:
    """Yield problems for values with which forwarded requests bypass Cilium's encryption."""
    if as_text(value_at(values, "encryption.enabled")) != "true":
        return
    agent = Agent(values)
    reason = (
        "sends requests unencrypted when a node forwards them to a Service's pod on another node"
    )
    if agent["bpf-lb-acceleration"] != "disabled":
        yield agent.problem("bpf-lb-acceleration", reason)
    if agent["bpf-lb-mode"] in ("dsr", "hybrid") and agent["bpf-lb-dsr-dispatch"] != "geneve":
        yield agent.problem("bpf-lb-mode", reason)


def _needs_no_masquerading(cidr: IPv4Network, plan: AddressPlan) -> bool:
    """Return whether a CIDR has all pods, and no host that lacks a route back to them."""
    if cidr == plan.pods:
        return True
    if not (plan.pods.subnet_of(cidr) and any(map(cidr.subnet_of, RFC1918))):
        return False
    return plan.native_routing or not cidr.overlaps(plan.network)


def _is_cidr(text: str) -> bool:
    try:
        IPv4Network(text, strict=False)
    except ValueError:
        return False
    return "/" in text
