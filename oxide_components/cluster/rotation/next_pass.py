"""Decide at the start of a run whether a CA rotation starts, or advances to its next pass."""

import json
from contextlib import suppress
from typing import Final

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import external_kubeconfig
from oxide_components.cluster.hetzner.project import Project, endpoint_of
from oxide_components.common.facts.nodes import with_access
from oxide_components.common.process.progress import log_info
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.errors import OxideError

from .keyring import Keyring, rotated_kubeconfig
from .progress import is_finished, lagging_reason

_EMPTY_KUBECONFIG: Final = "{clusters: [{cluster: {}}], users: [{}]}"


@record
class AuthoritiesProps(Properties):
    """
    Properties of the `Authorities` resource: the cluster's original and rotated CAs, and the
    desired value of `credentials.generation`. Increasing that value starts a CA rotation.
    """

    cluster_name: str
    has_private_access: bool = False
    generation: int
    first_generation: int = 1
    """The value of `credentials.generation` when the cluster was created."""
    original: Secret = ""
    """The CAs from the cluster's machine secrets, before any rotation, as JSON."""
    keyring: Secret | None = None
    """Output: the current CAs and client certificates, as a serialized `Keyring`."""


def first_keyring(generation: int, first_generation: int, original: str) -> str:
    """
    Generate new CAs for a new `Authorities` resource, and return them as a serialized `Keyring`.

    `first_generation` is the value that `credentials.generation` had when the cluster was created.
    If it is 1, the cluster uses the CAs in `original`, and the result starts a rotation from these
    to the new CAs. If it is higher, the cluster uses the new CAs from the start, and never uses the
    CAs in its secrets file.
    """
    old = json.loads(original) if first_generation == 1 else None
    return Keyring.create(generation, old).dump()


def next_keyring(keyring: Keyring, props: AuthoritiesProps) -> Keyring:
    """
    Return the CAs and client certificates to use in this run, given those in the state (`keyring`).

    If `credentials.generation` has been increased, the result starts a CA rotation. If a rotation
    is in progress and all nodes have completed its current step, the result advances to the next
    step. Otherwise `keyring` is returned unchanged.

    A rotation in progress is always finished first, even if `credentials.generation` has been
    increased again in the meantime.
    """
    stage = keyring.stage
    if not stage.is_rotating:
        is_raised = props.generation > stage.generation
        return Keyring.create(props.generation, keyring.new) if is_raised else keyring
    # If the cluster does not respond, stay at the current pass: this run may be about to repair or
    # restore the cluster.
    with suppress(OxideError):
        # Connect with the credentials of the next pass, to prove that they work.
        api = _api(keyring.advanced(), props)
        # This loop advances more than one pass only if the state was restored from a backup.
        while (now := keyring.stage).is_rotating and is_finished(api, now):
            if lagging_reason(api, now):
                break
            keyring = keyring.advanced()
    if keyring.stage == stage:
        log_info(props.urn, f"the rotation of the CAs stays at {stage.last_pass}")
    return keyring


def _api(keyring: Keyring, props: AuthoritiesProps) -> KubernetesApi:
    """
    Return a Kubernetes API client that uses the CAs and client certificate in `keyring`.

    The control planes' addresses are looked up at Hetzner. They cannot be inputs of the
    `Authorities` resource, because it runs before the resources that output them.
    """
    servers = Project.of(props.run, props.cluster_name, LOOKUP_TIMEOUT).control_planes()
    endpoints = map(endpoint_of, servers)
    reached = with_access(endpoints, is_private=props.has_private_access)
    hosts = [(node.name, node.address) for node in reached if node.address]
    if not hosts:
        raise OxideError("no control plane has a server")
    raw = rotated_kubeconfig(_EMPTY_KUBECONFIG, keyring.client_configuration())
    return KubernetesApi(
        external_kubeconfig(raw, props.cluster_name, hosts, None), QUICK_API_TIMEOUT
    )
