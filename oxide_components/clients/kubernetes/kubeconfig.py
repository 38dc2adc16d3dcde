"""
Create and parse kubeconfigs that work from outside the cluster.

The admin kubeconfig from Talos has an endpoint that is reachable only inside the cluster. This
module replaces that endpoint with external addresses. The default context uses the API load
balancer, if there is one, and each control plane gets a context of its own.
"""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from oxide_components.common.facts.ports import KUBERNETES_API_PORT
from oxide_components.common.formats import go_yaml
from oxide_components.errors import OxideError

# This message replaces the YAML parser's error, which could quote the private key.
_UNREADABLE = (
    "kubeconfig: the value is not a kubeconfig, or has no embedded CA, client certificate and key. "
    "Use the cluster's `kubeconfig` output"
)


@dataclass(frozen=True, kw_only=True)
class Credentials:
    """The server URLs, CA and client certificate from a kubeconfig."""

    servers: tuple[str, ...]
    """URLs of the API servers, starting with that of the current context."""
    certificate_authority: bytes
    client_certificate: bytes
    client_key: bytes = field(repr=False)


def external_kubeconfig(
    raw: str, cluster_name: str, hosts: Sequence[tuple[str, str]], first_host: str | None
) -> str:
    """
    Rewrite the kubeconfig from Talos so that it works from outside the cluster.

    Each (name, address) pair in `hosts` gets a context. The current context is
    `admin@<cluster_name>`. It points to `first_host` (a DNS name or an IP address), or else to the
    first of `hosts`.
    """
    user_name = f"admin@{cluster_name}"
    try:
        parsed = go_yaml.load(raw)
        authority = parsed["clusters"][0]["cluster"]["certificate-authority-data"]
        user = {"name": user_name, "user": parsed["users"][0]["user"]}
    except go_yaml.YAMLError, KeyError, IndexError, TypeError:
        raise OxideError(_UNREADABLE) from None
    named_hosts = [(cluster_name, first_host or hosts[0][1]), *hosts]
    clusters = []
    contexts = []
    for name, host in named_hosts:
        cluster = {"server": server_url(host), "certificate-authority-data": authority}
        context = {"cluster": name, "user": user_name, "namespace": "default"}
        clusters.append({"name": name, "cluster": cluster})
        contexts.append({"name": f"admin@{name}", "context": context})
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": clusters,
        "contexts": contexts,
        "users": [user],
        "current-context": user_name,
    }
    return go_yaml.dump(document)


def credentials(kubeconfig: str) -> Credentials:
    """
    Parse the servers and client credentials from a kubeconfig that `external_kubeconfig` wrote.
    """
    try:
        parsed = go_yaml.load(kubeconfig)
        user = parsed["users"][0]["user"]
        clusters = [entry["cluster"] for entry in parsed["clusters"]]
        return Credentials(
            servers=tuple(dict.fromkeys(cluster["server"] for cluster in clusters)),
            certificate_authority=base64.b64decode(clusters[0]["certificate-authority-data"]),
            client_certificate=base64.b64decode(user["client-certificate-data"]),
            client_key=base64.b64decode(user["client-key-data"]),
        )
    except go_yaml.YAMLError, KeyError, IndexError, TypeError, ValueError:
        raise OxideError(_UNREADABLE) from None


def is_for_cluster(kubeconfig: str, cluster_name: str) -> bool:
    """Return whether a provider's `kubeconfig`, which can also be a path, is from this cluster."""
    try:
        credentials(kubeconfig)
    except OxideError:
        return False
    return bool(go_yaml.load(kubeconfig)["users"][0].get("name") == f"admin@{cluster_name}")


def has_same_target(first: str, second: str) -> bool:
    """Return whether two kubeconfigs from `external_kubeconfig` have one default address and CA."""
    try:
        one, other = credentials(first), credentials(second)
    except OxideError:
        return False
    is_same_server = one.servers[0] == other.servers[0]
    return is_same_server and one.certificate_authority == other.certificate_authority


def trusts_ca_of(kubeconfig: str, other: str) -> bool:
    """Return whether any kubeconfig embeds the CA of `other`, which `external_kubeconfig` wrote."""
    try:
        authority = credentials(other).certificate_authority
    except OxideError:
        return False
    return base64.b64encode(authority).decode() in kubeconfig


def with_server(kubeconfig: str, url: str) -> str:
    """Point the current context of a kubeconfig from `external_kubeconfig` to `url`, if given."""
    if not url:
        return kubeconfig
    document = go_yaml.load(kubeconfig)
    document["clusters"][0]["cluster"]["server"] = url
    return go_yaml.dump(document)


def with_hosts(kubeconfig: str, moved: Mapping[str, str]) -> str:
    """
    Replace old addresses of control planes with new ones.

    The current context then gets a new one too: its load balancer or DNS name went the old way.
    """
    text = kubeconfig
    for old, new in moved.items():
        text = text.replace(server_url(old), server_url(new))
    if text == kubeconfig:
        return kubeconfig
    new_urls = [server_url(host) for host in moved.values()]
    return text if credentials(text).servers[0] in new_urls else with_server(text, new_urls[0])


def server_url(host: str) -> str:
    """Return the Kubernetes API URL for a DNS name, an IPv4 address or an IPv6 address."""
    literal = f"[{host}]" if ":" in host else host
    return f"https://{literal}:{KUBERNETES_API_PORT}"
