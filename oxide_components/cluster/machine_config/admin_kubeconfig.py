"""Issue an admin kubeconfig from the Kubernetes CA in a control plane's machine config."""

import base64

from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import OxideError
lazy from oxide_components.clients.talos.key_pairs import new_client

from .config_diff import documents_by_name


def admin_kubeconfig(config: str) -> str:
    """
    Return the credentials that `talosctl kubeconfig` would return, without a server URL.

    During a CA rotation, the kubeconfig trusts both the old and the new CA.
    """
    main = documents_by_name(config).get("", {})
    authority = value_at(main, "cluster.ca") or {}
    if not authority.get("key"):
        raise OxideError("the machine config has no key for the Kubernetes CA")
    client = new_client({"cert": authority["crt"], "key": authority["key"]}, "system:masters")
    trusted = [authority, *(value_at(main, "cluster.acceptedCAs") or ())]
    bundle = b"".join(base64.b64decode(issuer["crt"]).strip() + b"\n" for issuer in trusted)
    cluster = {"certificate-authority-data": base64.b64encode(bundle).decode()}
    user = {"client-certificate-data": client["cert"], "client-key-data": client["key"]}
    return go_yaml.dump({"clusters": [{"cluster": cluster}], "users": [{"user": user}]})
