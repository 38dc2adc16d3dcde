"""
The `Authorities` resource, which holds a cluster's rotated CAs and advances their rotation.

A cluster has this resource if `credentials.generation` is above 1. Increasing that setting starts a
rotation, which has three steps, called passes. In the first pass, nodes start to accept the new
CAs. In the second, they issue certificates with the new CAs. In the third, they drop the old CAs.

Machine configs and credentials are computed from this resource's output. Each new private key is
therefore saved in the Pulumi state before any node gets it, and a pass is an ordinary rolling
update of the machine configs.

Each `pulumi up` does at most one pass, because credentials remain valid only until the end of the
next pass. Pulumi saves the providers' credentials and the stack's outputs only once per run, so a
run with two passes could leave invalid credentials in the state.
"""

import json
from contextlib import suppress
from dataclasses import replace
from typing import Final

import pulumi

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import external_kubeconfig
from oxide_components.cluster.hetzner.project import Project, public_address
from oxide_components.cluster.rotation.keyring import Keyring, rotated_kubeconfig
from oxide_components.cluster.rotation.progress import is_finished, lagging_reason
from oxide_components.common.facts import naming
from oxide_components.common.facts.rotation import PAGE, Pass
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError

_EFFECTS: Final = {
    Pass.ACCEPT: (
        "A rotation takes three runs and cannot be cancelled. Before you start, set "
        "clusterIdentifier on this cluster's Kubernetes providers in other stacks and languages. "
        "Otherwise Pulumi replaces all resources of that provider"
    ),
    Pass.ISSUE: (
        "Kubeconfigs and talosconfigs from before the rotation stop working. Pods cannot connect "
        "to the Kubernetes API until they restart. Oxide restarts the pods in kube-system, and "
        "you must restart any others that use the API"
    ),
    Pass.DROP: "The cluster then rejects all certificates of the old CAs",
}

_EMPTY_KUBECONFIG: Final = "{clusters: [{cluster: {}}], users: [{}]}"


@record
class AuthoritiesProps(Properties):
    """
    Properties of the `Authorities` resource: the cluster's original and rotated CAs, and the
    desired value of `credentials.generation`. Increasing that value starts a CA rotation.
    """

    cluster_name: str
    generation: int
    first_generation: int = 1
    """The value of `credentials.generation` when the cluster was created."""
    original: Secret = ""
    """The CAs from the cluster's machine secrets, before any rotation, as JSON."""
    keyring: Secret | None = None
    """Output: the current CAs and client certificates, as a serialized `Keyring`."""


class AuthoritiesLifeCycle(LifeCycle[AuthoritiesProps]):
    """
    Advances a CA rotation to the next of its three steps (passes) once all nodes have completed the
    current step.

    A rotation never returns to an earlier step.
    """

    logs_own_diff = True
    secret_outputs = ("keyring",)

    def __init__(self) -> None:
        self._planned: dict[str | None, Keyring] = {}
        """
        The CAs and client certificates that `diff` has computed for this run, by resource URN.
        `update` saves them in the state.
        """

    def check(self, olds: AuthoritiesProps | None, news: AuthoritiesProps) -> list[str]:
        if olds is None and news.first_generation == 1:
            _announce(news, news.generation, Pass.ACCEPT)
        return []

    def create(self, props: AuthoritiesProps) -> AuthoritiesProps:
        keyring = first_keyring(props.generation, props.first_generation, props.original)
        return replace(props, keyring=keyring)

    def diff(self, olds: AuthoritiesProps, news: AuthoritiesProps) -> bool:
        if not news.run.is_update:
            return False
        before = Keyring.load(olds.keyring or "")
        after = self._planned[news.urn] = _next(before.renewed(), news)
        if after.stage != before.stage:
            _announce(news, *after.stage)
        return after != before

    def update(self, olds: AuthoritiesProps, news: AuthoritiesProps) -> AuthoritiesProps:
        planned = self._planned.get(news.urn)
        return replace(news, keyring=planned.dump() if planned else olds.keyring)

    def previewed(self, olds: AuthoritiesProps, news: AuthoritiesProps) -> AuthoritiesProps:
        return self.update(olds, news)


class Authorities(
    Resource[AuthoritiesProps],
    life_cycle=AuthoritiesLifeCycle,
    secret_outputs=AuthoritiesLifeCycle.secret_outputs,
):
    """
    A resource that holds the CAs that replace a cluster's original CAs, and the progress of the CA
    rotation.
    """

    keyring: pulumi.Output[str]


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


def _next(keyring: Keyring, props: AuthoritiesProps) -> Keyring:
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
    hosts = [
        (name, address)
        for name, server in Project.of(props.run, props.cluster_name, LOOKUP_TIMEOUT)
        .by_node()
        .items()
        if server.labels.get(naming.LABEL_ROLE) == naming.ROLE_CONTROL_PLANE
        and (
            address := public_address(server) or next((link.ip for link in server.private_net), "")
        )
    ]
    if not hosts:
        raise OxideError("no control plane has a server")
    raw = rotated_kubeconfig(_EMPTY_KUBECONFIG, keyring.client_configuration())
    return KubernetesApi(
        external_kubeconfig(raw, props.cluster_name, hosts, None), QUICK_API_TIMEOUT
    )


def _announce(props: AuthoritiesProps, generation: int, next_pass: Pass) -> None:
    what = f"rotating the CAs to generation {generation}: {next_pass}"
    log_warning(props.urn, f"{what}. {_EFFECTS[next_pass]} ({PAGE})")
