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

from dataclasses import replace
from typing import Final

import pulumi

from oxide_components.cluster.rotation.next_pass import (
    AuthoritiesProps,
    first_keyring,
    next_keyring,
)
from oxide_components.common.facts.rotation import PAGE, Pass
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.resource import Resource
lazy from oxide_components.cluster.rotation.keyring import Keyring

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
        after = self._planned[news.urn] = next_keyring(before.renewed(), news)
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


def _announce(props: AuthoritiesProps, generation: int, next_pass: Pass) -> None:
    what = f"rotating the CAs to generation {generation}: {next_pass}"
    log_warning(props.urn, f"{what}. {_EFFECTS[next_pass]} ({PAGE})")
