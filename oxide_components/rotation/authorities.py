"""
The CAs of a cluster with `credentials.generation` above 1, and the pass that a run does.

Machine configs and credentials are computed from this resource's output. So the state has a key
before any node gets it, and a pass is an ordinary rolling update of the machine configs.

A run does at most one pass. Pulumi records the credentials of providers once per run, and the
stack's outputs only at its end, and those of one pass do not outlast the next but one.
"""

import json
from contextlib import suppress
from dataclasses import replace
from typing import Final

import pulumi

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_info, log_warning
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts import naming
from oxide_components.facts.rotation import PAGE, Pass
from oxide_components.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.hetzner.project import Project, public_address
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.kubeconfig import external_kubeconfig
from oxide_components.talos.keyring import Keyring, rotated_kubeconfig

from .progress import is_finished, lagging_reason

_EFFECTS: Final = {
    Pass.ACCEPT: (
        "A rotation takes three runs and cannot be cancelled. Each Kubernetes provider of your own "
        "needs a clusterIdentifier first, or Pulumi replaces all of its resources"
    ),
    Pass.ISSUE: (
        "Kubeconfigs and talosconfigs from before the rotation stop working. Pods lose the "
        "Kubernetes API until they restart, and Oxide restarts only those in kube-system"
    ),
    Pass.DROP: "The cluster then rejects all certificates of the old CAs",
}

_EMPTY_KUBECONFIG: Final = "{clusters: [{cluster: {}}], users: [{}]}"


@record
class AuthoritiesProps(Properties):
    """The generation that the settings ask for, and the keys."""

    cluster_name: str
    generation: int
    first_generation: int = 1
    """The generation that the cluster was created with."""
    original: Secret = ""
    """The CAs of the cluster's machine secrets, as JSON."""
    keyring: Secret | None = None
    """An output: see `Keyring`."""


class AuthoritiesLifeCycle(LifeCycle[AuthoritiesProps]):
    """Moves on to the next pass once all nodes have the last one. It never goes back."""

    tells_changes = True
    secret_outputs = ("keyring",)

    def __init__(self) -> None:
        self._planned: dict[str | None, Keyring] = {}
        """What `diff` has announced, by URN."""

    def check(self, olds: AuthoritiesProps | None, news: AuthoritiesProps) -> list[str]:
        if olds is None and news.first_generation == 1:
            _announce(news, news.generation, Pass.ACCEPT)
        return []

    def create(self, props: AuthoritiesProps) -> AuthoritiesProps:
        keyring = first_keyring(props.generation, props.first_generation, props.original)
        return replace(props, keyring=keyring)

    def diff(self, olds: AuthoritiesProps, news: AuthoritiesProps) -> bool:
        if not news.run.has_program:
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
    """The rotated CAs of a cluster."""

    keyring: pulumi.Output[str]


def first_keyring(generation: int, first_generation: int, original: str) -> str:
    """A cluster that starts above generation 1 never uses the CAs of its secrets file."""
    old = json.loads(original) if first_generation == 1 else None
    return Keyring.create(generation, old).dump()


def _next(keyring: Keyring, props: AuthoritiesProps) -> Keyring:
    """A rotation that has started is finished first, also if the generation was raised again."""
    stage = keyring.stage
    if not stage.is_rotating:
        is_raised = props.generation > stage.generation
        return Keyring.create(props.generation, keyring.new) if is_raised else keyring
    # If the cluster does not answer, the run may be about to repair or restore it.
    with suppress(OxideError):
        # The credentials of the next pass, which proves that they work.
        api = _api(keyring.advanced(), props)
        # Only a state from a backup is more than one pass behind.
        while (now := keyring.stage).is_rotating and is_finished(api, now):
            if lagging_reason(api, now):
                break
            keyring = keyring.advanced()
    if keyring.stage == stage:
        log_info(props.urn, f"the rotation of the CAs stays at {stage.last_pass}")
    return keyring


def _api(keyring: Keyring, props: AuthoritiesProps) -> KubernetesApi:
    """Ask Hetzner for the addresses: the resources that know them come later in the run."""
    hosts = [
        (name, address)
        for name, server in Project.of(props.run, props.cluster_name, LOOKUP_TIMEOUT)
        .by_node()
        .items()
        if server.labels.get(naming.LABEL_ROLE) == naming.ROLE_CONTROL_PLANE
        and (address := public_address(server) or next((one.ip for one in server.private_net), ""))
    ]
    if not hosts:
        raise OxideError("no control plane has a server")
    raw = rotated_kubeconfig(_EMPTY_KUBECONFIG, keyring.client_configuration())
    return KubernetesApi(external_kubeconfig(raw, props.cluster_name, hosts, None), LOOK_UP_TIMEOUT)


def _announce(props: AuthoritiesProps, generation: int, next_pass: Pass) -> None:
    what = f"rotating the CAs to generation {generation}: {next_pass}"
    log_warning(props.urn, f"{what}. {_EFFECTS[next_pass]} ({PAGE})")
