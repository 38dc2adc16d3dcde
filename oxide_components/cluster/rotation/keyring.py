"""
The old and new CAs of a CA rotation, and which of them nodes and clients use at each step.

A rotation has three steps, called passes. Each pass is one `pulumi up`. The table shows which CAs
are used for each purpose:

    pass      nodes issue with   nodes accept   client certs from   clients trust
    (before)  old                old            old                 old
    ACCEPT    old                both           old                 both
    ISSUE     new                both           new                 both
    DROP      new                new            new                 new

The client credentials of each pass therefore keep working until the next pass is finished.
"""

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from oxide_components.common.facts.rotation import ANNOTATION, Pass, Stage
from oxide_components.common.formats import go_yaml
lazy from oxide_components.clients.talos.key_pairs import needs_renewal, new_authority, new_client

type Keys = Mapping[str, Mapping[str, str]]
"""
One set of CAs, and the admin client certificates that they have issued, by name, such as `os` and
`os_client`. Each entry has a `cert` and a `key`.
"""

AUTHORITIES: Final = {"os": "talos", "k8s": "kubernetes", "k8s_aggregator": "front-proxy"}
"""
The CAs that a CA rotation replaces. Maps each CA's name in the Talos machine secrets to the
organization in the subject of its certificate.
"""

_CLIENTS: Final = {"os": "os:admin", "k8s": "system:masters"}

_ROTATION: Final = "rotation"
"""
The dict key under which Oxide adds the data of a CA rotation to machine secrets and client
configurations.
"""


@dataclass(frozen=True, kw_only=True, repr=False)
class Keyring:
    """A cluster's old and new CAs and client certificates at one stage of a CA rotation."""

    stage: Stage
    new: Keys
    old: Keys | None = None
    """
    The CAs and client certificates that the rotation replaces. None if no rotation is in progress.
    """

    @classmethod
    def load(cls, text: str) -> Keyring:
        stored = json.loads(text)
        return cls(stage=Stage.parse(stored["stage"]), new=stored["new"], old=stored["old"])

    def dump(self) -> str:
        return json.dumps({"stage": str(self.stage), "new": self.new, "old": self.old})

    @classmethod
    def create(cls, generation: int, old: Keys | None) -> Keyring:
        """
        Return a keyring with newly generated CAs and client certificates.

        If `old` holds the cluster's current CAs, the keyring is at the first step (`Pass.ACCEPT`)
        of a rotation from these to the new CAs. If `old` is None, the keyring is for a new cluster,
        and no rotation is in progress.
        """
        name = f"generation {generation}"
        new = {key: new_authority(owner, name) for key, owner in AUTHORITIES.items()}
        stage = Stage(generation, Pass.ACCEPT if old else Pass.DROP)
        return cls(stage=stage, new=new, old=old).renewed()

    def advanced(self) -> Keyring:
        """
        Return a copy of this keyring for the next of the CA rotation's three steps. If that is the
        last step, the copy no longer has the old CAs.
        """
        stage = self.stage._replace(last_pass=Pass(self.stage.last_pass + 1))
        return replace(self, stage=stage, old=self.old if stage.is_rotating else None)

    def renewed(self) -> Keyring:
        """
        Return a copy of this keyring in which missing client certificates, and those that expire
        soon, are newly issued.
        """
        return replace(self, new=_with_clients(self.new), old=self.old and _with_clients(self.old))

    @property
    def _issuing(self) -> Keys:
        return self.old if self.old and self.stage.last_pass == Pass.ACCEPT else self.new

    def machine_secrets(self, original: Mapping[str, Any]) -> dict[str, Any]:
        """
        Return the machine secrets for the current step of the CA rotation.

        The result is a copy of `original`, with the CAs that issue certificates at this step. It
        has an extra `rotation` key with the step and the additional CAs that nodes must accept.
        `rotation_patches` builds a config patch from that key.
        """
        certs = {**original["certs"], **{name: self._issuing[name] for name in AUTHORITIES}}
        rotation = {"stage": str(self.stage)}
        if self.old:
            accepted = self.new if self._issuing is self.old else self.old
            rotation |= {name: accepted[name]["cert"] for name in _CLIENTS}
        return {**original, "certs": certs, _ROTATION: rotation}

    def lasting_secrets(self, original: Mapping[str, Any]) -> dict[str, Any]:
        """
        Return the `original` machine secrets with the new CAs, as the cluster will have them when
        the CA rotation is finished.
        """
        return without_rotation(replace(self, old=None).machine_secrets(original))

    def client_configuration(self) -> dict[str, Any]:
        """
        Return the Talos client credentials that nodes accept at the current step of the CA
        rotation.

        The result also carries the Kubernetes client credentials, under the key `rotation`.
        `rotated_kubeconfig` reads them from there.
        """
        return {**self._client("os"), _ROTATION: self._client("k8s")}

    def _client(self, authority: str) -> dict[str, str]:
        trusted = (keys[authority]["cert"] for keys in (self.new, self.old) if keys)
        bundle = b"".join(base64.b64decode(certificate).strip() + b"\n" for certificate in trusted)
        client = self._issuing[f"{authority}_client"]
        return {
            "ca_certificate": base64.b64encode(bundle).decode(),
            "client_certificate": client["cert"],
            "client_key": client["key"],
        }


def _with_clients(keys: Keys) -> Keys:
    renewed = {
        f"{authority}_client": new_client(keys[authority], group)
        for authority, group in _CLIENTS.items()
        if not (client := keys.get(f"{authority}_client")) or needs_renewal(client)
    }
    return {**keys, **renewed}


def without_rotation(value: Mapping[str, Any]) -> dict[str, Any]:
    """
    Return machine secrets or a Talos client configuration without the `rotation` key that `Keyring`
    adds to them.
    """
    return {key: entry for key, entry in value.items() if key != _ROTATION}


def rotation_patches(machine_secrets: Mapping[str, Any], *, is_worker: bool) -> list[str]:
    """
    Return a list with the machine config patch for a CA rotation. The list is empty if the cluster
    has never rotated its CAs.

    The patch annotates the node with the progress of the rotation. While the rotation is in
    progress, the patch also lists the CAs that the node accepts in addition to its issuing CAs.
    """
    if not (rotation := machine_secrets.get(_ROTATION)):
        return []
    stage = Stage.parse(rotation["stage"])
    patch: dict[str, Any] = {"machine": {"nodeAnnotations": {ANNOTATION: str(stage)}}}
    if stage.is_rotating:
        patch["machine"]["acceptedCAs"] = [{"crt": rotation["os"]}]
        # A kubelet gets a new certificate only when its node drops the old Kubernetes CA, so
        # workers drop that CA one step before the control planes. If the API servers dropped it
        # first, all workers would be cut off at once.
        if not (is_worker and stage.last_pass == Pass.ISSUE):
            patch["cluster"] = {"acceptedCAs": [{"crt": rotation["k8s"]}]}
    return [go_yaml.dump(patch)]


def rotated_kubeconfig(kubeconfig: str, client_configuration: Mapping[str, Any]) -> str:
    """
    Return the kubeconfig with the Kubernetes credentials from `client_configuration`.

    If the cluster has never rotated its CAs, return the kubeconfig unchanged.
    """
    if not (client := client_configuration.get(_ROTATION)):
        return kubeconfig
    parsed = go_yaml.load(kubeconfig)
    for entry in parsed["clusters"]:
        entry["cluster"]["certificate-authority-data"] = client["ca_certificate"]
    parsed["users"][0]["user"] = {
        "client-certificate-data": client["client_certificate"],
        "client-key-data": client["client_key"],
    }
    return go_yaml.dump(parsed)


def rotated_talosconfig(talosconfig: str, client_configuration: Mapping[str, Any]) -> str:
    """Return the talosconfig with the CA and client certificate from `client_configuration`."""
    parsed = go_yaml.load(talosconfig)
    names = {"ca": "ca_certificate", "crt": "client_certificate", "key": "client_key"}
    for context in parsed["contexts"].values():
        context.update({key: client_configuration[name] for key, name in names.items()})
    return go_yaml.dump(parsed)
