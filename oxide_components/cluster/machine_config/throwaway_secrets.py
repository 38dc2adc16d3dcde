"""Dummy machine secrets for validating configs that are never applied to a node."""

from collections.abc import Mapping
from typing import Any

lazy from oxide_components.clients.talos.key_pairs import new_authority


def throwaway_secrets() -> Mapping[str, Any]:
    """
    Return dummy machine secrets, for generating a machine config that is only validated.

    The CA in them is real and newly generated, because Talos signs certificates with the CA when it
    generates a config.
    """
    authority = new_authority("preview", "preview")
    authorities = dict.fromkeys(("etcd", "k8s", "k8s_aggregator", "os"), authority)
    return {
        "cluster": {"id": "preview", "secret": "preview"},
        "secrets": {"bootstrap_token": "pre.view", "secretbox_encryption_secret": "preview"},
        "trustdinfo": {"token": "pre.view"},
        "certs": {**authorities, "k8s_serviceaccount": {"key": authority["key"]}},
    }
