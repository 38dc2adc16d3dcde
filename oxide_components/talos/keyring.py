"""
The CAs of a cluster that has rotated them, and what nodes and clients get of them in each pass.

    pass      nodes issue with   nodes accept   clients show   clients trust
    (before)  old                old            old            old
    ACCEPT    old                both           old            both
    ISSUE     new                both           new            both
    DROP      new                new            new            new

So the credentials of each pass work until the next pass is finished.
"""

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from oxide_components.facts.rotation import ANNOTATION, Pass, Stage
from oxide_components.formats import go_yaml

Keys = Mapping[str, Mapping[str, str]]
"""The `cert` and `key` of each CA and each client of one credentials generation."""

AUTHORITIES: Final = {"os": "talos", "k8s": "kubernetes", "k8s_aggregator": "front-proxy"}
"""The certificate organization of each rotated CA, by the CA's name in the machine secrets."""

_CLIENTS: Final = {"os": "os:admin", "k8s": "system:masters"}

_ROTATION: Final = "rotation"
"""The key that holds the extra rotation data in machine secrets and client configurations."""


@dataclass(frozen=True, kw_only=True, repr=False)
class Keyring:
    """A cluster's old and new CAs and client certificates at one stage of a CA rotation."""

    stage: Stage
    new: Keys
    old: Keys | None = None
    """The previous generation's keys. None once the old CAs are dropped."""

    @classmethod
    def load(cls, text: str) -> "Keyring":
        found = json.loads(text)
        return cls(stage=Stage.parse(found["stage"]), new=found["new"], old=found["old"])

    def dump(self) -> str:
        return json.dumps({"stage": str(self.stage), "new": self.new, "old": self.old})

    @classmethod
    def create(cls, generation: int, old: Keys | None) -> "Keyring":
        """Create CAs, for the first pass of a rotation or, without `old`, for a new cluster."""
        from .key_pairs import new_authority

        name = f"generation {generation}"
        new = {key: new_authority(owner, name) for key, owner in AUTHORITIES.items()}
        stage = Stage(generation, Pass.ACCEPT if old else Pass.DROP)
        return cls(stage=stage, new=new, old=old).renewed()

    def advanced(self) -> "Keyring":
        """Return the keyring for the next pass of the rotation."""
        stage = self.stage._replace(last_pass=Pass(self.stage.last_pass + 1))
        return replace(self, stage=stage, old=self.old if stage.is_rotating else None)

    def renewed(self) -> "Keyring":
        """Issue the client certificates that are missing or expire soon."""
        return replace(self, new=_with_clients(self.new), old=self.old and _with_clients(self.old))

    @property
    def _issuing(self) -> Keys:
        return self.old if self.old and self.stage.last_pass == Pass.ACCEPT else self.new

    def machine_secrets(self, original: Mapping[str, Any]) -> dict[str, Any]:
        """Return the machine secrets of this stage. See also `rotation_patches`."""
        certs = {**original["certs"], **{name: self._issuing[name] for name in AUTHORITIES}}
        rotation = {"stage": str(self.stage)}
        if self.old:
            accepted = self.new if self._issuing is self.old else self.old
            rotation |= {name: accepted[name]["cert"] for name in _CLIENTS}
        return {**original, "certs": certs, _ROTATION: rotation}

    def lasting_secrets(self, original: Mapping[str, Any]) -> dict[str, Any]:
        """Return the machine secrets that the cluster has at the end of the rotation."""
        return without_rotation(replace(self, old=None).machine_secrets(original))

    def client_configuration(self) -> dict[str, Any]:
        """Return the Talos client credentials, with the Kubernetes ones under the `rotation`
        key.
        """
        return {**self._client("os"), _ROTATION: self._client("k8s")}

    def _client(self, authority: str) -> dict[str, str]:
        trusted = (keys[authority]["cert"] for keys in (self.new, self.old) if keys)
        bundle = b"".join(base64.b64decode(one).strip() + b"\n" for one in trusted)
        client = self._issuing[f"{authority}_client"]
        return {
            "ca_certificate": base64.b64encode(bundle).decode(),
            "client_certificate": client["cert"],
            "client_key": client["key"],
        }


def _with_clients(keys: Keys) -> Keys:
    from .key_pairs import needs_renewal, new_client

    renewed = {
        f"{authority}_client": new_client(keys[authority], group)
        for authority, group in _CLIENTS.items()
        if not (client := keys.get(f"{authority}_client")) or needs_renewal(client)
    }
    return {**keys, **renewed}


def without_rotation(value: Mapping[str, Any]) -> dict[str, Any]:
    """Return machine secrets or a client configuration without the extra `rotation` key."""
    return {key: entry for key, entry in value.items() if key != _ROTATION}


def rotation_patches(machine_secrets: Mapping[str, Any], *, is_worker: bool) -> list[str]:
    """Return the patch with the stage and the accepted CAs, if the cluster has rotated its CAs."""
    if not (rotation := machine_secrets.get(_ROTATION)):
        return []
    stage = Stage.parse(rotation["stage"])
    patch: dict[str, Any] = {"machine": {"nodeAnnotations": {ANNOTATION: str(stage)}}}
    if stage.is_rotating:
        patch["machine"]["acceptedCAs"] = [{"crt": rotation["os"]}]
        # A kubelet gets a new certificate only when its node drops the old CA. If workers did that
        # after the API servers, all of them would be cut off at once.
        if not (is_worker and stage.last_pass == Pass.ISSUE):
            patch["cluster"] = {"acceptedCAs": [{"crt": rotation["k8s"]}]}
    return [go_yaml.dump(patch)]


def rotated_kubeconfig(kubeconfig: str, client_configuration: Mapping[str, Any]) -> str:
    """Return a kubeconfig with the credentials of the stage, if the cluster has rotated its CAs."""
    if not (client := client_configuration.get(_ROTATION)):
        return kubeconfig
    parsed = go_yaml.load(kubeconfig)
    for one in parsed["clusters"]:
        one["cluster"]["certificate-authority-data"] = client["ca_certificate"]
    parsed["users"][0]["user"] = {
        "client-certificate-data": client["client_certificate"],
        "client-key-data": client["client_key"],
    }
    return go_yaml.dump(parsed)


def rotated_talosconfig(talosconfig: str, client_configuration: Mapping[str, Any]) -> str:
    """Return a talosconfig with these credentials."""
    parsed = go_yaml.load(talosconfig)
    names = {"ca": "ca_certificate", "crt": "client_certificate", "key": "client_key"}
    for context in parsed["contexts"].values():
        context.update({key: client_configuration[name] for key, name in names.items()})
    return go_yaml.dump(parsed)
