"""Stands in for the providers of Oxide, Hetzner, Talos and Kubernetes."""

import zlib
from collections.abc import Callable, Mapping
from ipaddress import IPv4Network
from typing import Any, Final

import pulumi
from pulumi.runtime import MockCallArgs, MockResourceArgs

from oxide_components.cluster.rotation.keyring import Keyring
from oxide_components.common.facts import versions
from oxide_components.common.formats import go_yaml
from oxide_components.common.mocked import ADDRESS
from oxide_components.settings.cilium_values import merge
from oxide_components.settings.safe_defaults import defaults_of_new_cluster

from .values import CLIENT_CONFIGURATION, IMAGES, JOIN, KUBECONFIG, MACHINE_SECRETS, plain

type _Values = dict[str, Any]


class Mocks(pulumi.runtime.Mocks):
    """
    Pulumi mocks under which Oxide's components run.

    Each resource outputs its inputs, a numeric ID, and made-up IP addresses and credentials.
    """

    _results: Mapping[str, Mapping[str, Any]] = frozendict()
    """The default for subclasses that do not call `__init__`."""

    def __init__(self, results: Mapping[str, Mapping[str, Any]] | None = None) -> None:
        """
        Args:
            results: More outputs, with the provider's camelCase keys. Each entry is for the type
                or the name of a resource, or for the token of a provider function.
        """
        self._results = results or {}

    def new_resource(self, args: MockResourceArgs) -> tuple[str, dict[str, Any]]:
        # The same resource has the same ID in every run, so that runs can be compared.
        number = zlib.crc32(f"{args.typ} {args.name}".encode())
        inputs = plain(args.inputs)
        outputs = {**_generated_name(args), **args.inputs}
        if args.typ in _OUTPUTS:
            outputs |= _OUTPUTS[args.typ](inputs, number)
        if args.typ.startswith("kubernetes:") and "kind" in inputs:
            outputs["metadata"] = {"name": args.name, **inputs.get("metadata", {})}
        outputs |= {**self._results.get(args.typ, {}), **self._results.get(args.name, {})}
        return str(outputs.pop("id", args.resource_id or number)), outputs

    # The SDK also accepts a result without a list of failures, although its type hints do not.
    def call(self, args: MockCallArgs) -> dict[str, Any]:  # type: ignore[override]
        if args.token in self._results:
            return {**args.args, **self._results[args.token]}
        if args.token in _FUNCTIONS:
            return {**args.args, **_FUNCTIONS[args.token](plain(args.args))}
        if args.token.startswith("oxide:"):
            # Without a running cluster, Oxide assumes the desired versions.
            return {}
        raise pulumi.RunError(
            f"the mocks have no result for the function {args.token}. Pass one: "
            f'testing.Mocks({{"{args.token}": {{"id": ...}}}})'
        )


def _generated_name(args: MockResourceArgs) -> _Values:
    return {"name": args.name} if args.typ.startswith(("hcloud:", "kubernetes:helm.sh")) else {}


def _server(inputs: _Values, number: int) -> _Values:
    def attached(network: _Values) -> _Values:
        subnet = IPv4Network(network.get("subnetId", "").partition("-")[2] or "10.0.1.0/24")
        address = subnet[2 + number % (subnet.num_addresses - 3)]
        return {**network, "ip": network.get("ip") or str(address)}

    return {
        "networks": [attached(network) for network in inputs.get("networks") or ()],
        "ipv4Address": f"192.0.2.{number % 250}",
        "ipv6Address": f"2001:db8:{number % 250}::1",
    }


def _address(inputs: _Values, number: int) -> _Values:
    if inputs.get("type") == "ipv6":
        prefix = f"2001:db8:{number % 250}:1::"
        return {"ipAddress": prefix, "ipNetwork": f"{prefix}/64"}
    return {"ipAddress": f"198.51.100.{number % 250}"}


def _identity(inputs: _Values, number: int) -> _Values:
    talos = inputs.get("talos_version") or versions.DEFAULT_TALOS_VERSION
    kubernetes = inputs.get("kubernetes_version") or versions.DEFAULT_KUBERNETES_VERSION
    return {
        "contract": versions.contract_of(talos),
        "talos_version": talos,
        "kubernetes_version": kubernetes,
        "cilium_version": inputs.get("cilium_version") or versions.DEFAULT_CILIUM_VERSION,
        "admin_cidrs": [ADDRESS] if inputs.get("detect_admin_cidrs") else [],
        "first_generation": inputs.get("generation"),
        "safe_defaults": defaults_of_new_cluster(talos, inputs.get("unsuitable_defaults") or ()),
        "uid": f"{number:016x}",
    }


def _image(inputs: _Values, _number: int) -> _Values:
    (image,) = (
        candidate for candidate in IMAGES if candidate["architecture"] == inputs["architecture"]
    )
    return {"image_id": str(image["id"])}


def _machine_config(args: _Values) -> _Values:
    """Fake the main document of a machine config: a secret, with the patches merged in order."""
    config: _Values = {"machine": {"token": "planted-config"}}
    for patch in args.get("configPatches") or ():
        for document in go_yaml.load_all(patch):
            if "kind" not in document:
                config = merge(config, document)
    return {"machineConfiguration": go_yaml.dump_all([config])}


_OUTPUTS: Final[Mapping[str, Callable[[_Values, int], _Values]]] = {
    "hcloud:index/server:Server": _server,
    "hcloud:index/primaryIp:PrimaryIp": _address,
    "hcloud:index/floatingIp:FloatingIp": _address,
    "hcloud:index/networkSubnet:NetworkSubnet": lambda inputs, _: {
        "id": f"{int(inputs.get('networkId', 0))}-{inputs.get('ipRange', '')}"
    },
    "hcloud:index/loadBalancer:LoadBalancer": lambda _, number: {
        "ipv4": f"203.0.113.{number % 250}",
        "ipv6": "2001:db8::1",
    },
    "talos:machine/secrets:Secrets": lambda *_: {
        "machineSecrets": MACHINE_SECRETS,
        "clientConfiguration": CLIENT_CONFIGURATION,
    },
    "talos:cluster/kubeconfig:Kubeconfig": lambda *_: {"kubeconfigRaw": KUBECONFIG},
    "kubernetes:helm.sh/v3:Release": lambda inputs, _: {
        "status": {"status": "deployed", "namespace": inputs.get("namespace", "default")}
    },
    "oxide:index:Authorities": lambda inputs, _: {
        "keyring": Keyring.create(int(inputs["generation"]), None).dump()
    },
    "oxide:index:ClusterIdentity": _identity,
    "oxide:index:ExistingClasses": lambda *_: {"deleting": []},
    "oxide:index:IpsecKey": lambda *_: {"keys": "planted-ipsec-key"},
    "oxide:index:Passphrase": lambda *_: {"value": "planted-passphrase"},
    "oxide:index:RolloutBaseline": lambda *_: {"versions": {}},
    "oxide:index:Roster": lambda *_: {"superseded": [], "leaving": []},
    "oxide:index:SshKey": lambda *_: {"key_id": "77"},
    "oxide:index:TalosImage": _image,
    "pulumi:pulumi:StackReference": lambda *_: {
        "outputs": {"join": JOIN},
        "secretOutputNames": ["join"],
    },
}
"""The outputs that the provider of each type adds, from the inputs and a number."""

_FUNCTIONS: Final[Mapping[str, Callable[[_Values], _Values]]] = {
    "talos:machine/getConfiguration:getConfiguration": _machine_config,
    "talos:client/getConfiguration:getConfiguration": lambda _: {
        "talosConfig": "context: planted-talosconfig"
    },
    "hcloud:index/getImages:getImages": lambda _: {"id": "x", "images": IMAGES},
}
