"""Secrets that are drawn once and live in the state: a passphrase, and the key of Cilium's IPsec."""

import base64
import secrets
from dataclasses import replace

import pulumi

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts.naming import ENCRYPTION_SECRET, PASSPHRASE_KEY
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi

_LOOK_UP = (
    f"/api/v1/namespaces/kube-system/secrets?fieldSelector=metadata.name%3D{ENCRYPTION_SECRET}"
)


@record
class PassphraseProps(Properties):
    """The passphrase of encrypted volumes."""

    kubeconfig: Secret | None = None
    """Access to the cluster, whose Secret may hold it already. Not recorded."""
    value: Secret | None = None


class PassphraseLifeCycle(LifeCycle[PassphraseProps]):
    """Finds or draws the passphrase when the resource is made; another one would lose what the first has encrypted."""

    def create(self, props: PassphraseProps) -> PassphraseProps:
        """Take over the passphrase of the cluster, which a snapshot of etcd brings into a new stack; draw one where it has none."""
        try:
            found = KubernetesApi(props.kubeconfig or "").items(_LOOK_UP)
        except ApiUnavailableError as error:
            raise OxideError(
                f"whether the cluster has a passphrase of encrypted volumes cannot be found out: {error}. Another one could not open "
                "them, so none is drawn: repair the cluster, then run `pulumi up` again"
            ) from None
        data = (found[0].get("data") or {}) if found else {}
        present = base64.b64decode(data.get(PASSPHRASE_KEY, "")).decode()
        # As many random bytes as an AES-256 key has.
        return replace(props, kubeconfig=None, value=present or secrets.token_urlsafe(32))

    def update(self, olds: PassphraseProps, _news: PassphraseProps) -> PassphraseProps:
        """Keep it."""
        return olds


class Passphrase(
    Resource[PassphraseProps], life_cycle=PassphraseLifeCycle, secret_outputs=["value"]
):
    """The passphrase of encrypted volumes, kept in the state as a secret."""

    value: pulumi.Output[str]


def key_text(key_id: int) -> str:
    """A new key as Cilium reads it. The plus sign gives each pair of nodes a key of its own, derived from this one."""
    # AES-128-GCM for ESP (RFC 4106): 16 bytes of key and 4 of salt, and an integrity tag of 128 bits.
    return f"{key_id}+ rfc4106(gcm(aes)) {secrets.token_hex(20)} 128"


@record
class IpsecKeyProps(Properties):
    """One key of Cilium's IPsec."""

    key_id: int
    """Number of the key, 1 to 15."""
    keys: Secret | None = None
    """The key as Cilium reads it."""


class IpsecKeyLifeCycle(LifeCycle[IpsecKeyProps]):
    """Makes a key. It lives in the state, encrypted, and in the cluster's Secret."""

    def diff(self, olds: IpsecKeyProps, news: IpsecKeyProps) -> bool:
        """Another number asks for another key."""
        return olds.key_id != news.key_id

    def create(self, props: IpsecKeyProps) -> IpsecKeyProps:
        return replace(props, keys=key_text(props.key_id))


class IpsecKey(Resource[IpsecKeyProps], life_cycle=IpsecKeyLifeCycle, secret_outputs=["keys"]):
    """One key."""

    keys: pulumi.Output[str]
