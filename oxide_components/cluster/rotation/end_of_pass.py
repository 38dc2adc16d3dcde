"""Record at the end of a run that a pass of a CA rotation is done, and name the next step."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.restarts import restart_advice
from oxide_components.cluster.access import ClusterAccess
from oxide_components.common.facts.rotation import PAGE, Pass, Stage
from oxide_components.common.process.progress import comes_true, log_warning
from oxide_components.engine.properties import record
from oxide_components.errors import OxideError

from .progress import CONFIG_MAPS, lagging_reason, note_finished, unregistered_reason

PATIENCE = 15.0
"""
Seconds to wait until all Node objects show the current step of the CA rotation. Talos copies that
annotation from each node's machine config, which takes a moment.
"""

_ACCESS: Final = '`eval "$(bin/oxide access)"`'

_DONE: Final = f"""\
The Talos, Kubernetes and aggregator CAs are at generation {{}}, and the old ones are rejected.
  1. Run {_ACCESS}, and replace every copy of the kubeconfig and the talosconfig.
  2. Back up the state and `bin/oxide secrets` again. Delete the old backups, which have the old CAs.
Not rotated ({PAGE}):
  - The service account key, etcd's CA, the join tokens and the key that encrypts Secrets. Anyone with \
an old copy of the state or of `join` can still forge tokens: keep them out of adminCidrs, or move to a new cluster.
  - The user_data of existing servers, which has the old CAs. `oxide replace NODE` renews it.
  - The Hetzner token, bucket keys and the Secrets in the cluster. Change them yourself."""


@record
class RotationPassProps(ClusterAccess):
    """
    Properties of the `RotationPass` resource: the step of a CA rotation that this run has applied
    (`stage`), and the value of `credentials.generation` that the rotation leads to.
    """

    nodes: Sequence[str] = ()
    """The names of the nodes that the cluster's own program declares."""
    stack: str = ""
    """Value of the Hetzner label that identifies this stack on its servers."""
    generation: int
    """The desired value of `credentials.generation`."""
    first_generation: int = 1
    stage: str
    is_complete: bool = False
    """Output: whether the rotation is complete, so that all nodes have only the new CAs."""


def finish_pass(props: RotationPassProps, *, is_repeated: bool) -> RotationPassProps:
    """
    Record that the stack has finished one of the three steps (passes) of a CA rotation, and tell
    the user what to do next.

    Some nodes may still be at an earlier step, such as workers that other Pulumi programs manage.
    In the first run of a step, this is only a warning: the other programs need that run's stack
    outputs to update their nodes. If the step is run again (`is_repeated`), it is an error.
    """
    api = KubernetesApi(props.kubeconfig)
    stage = Stage.parse(props.stage)
    unfinished = f"The rotation of the CAs to generation {props.generation} is not finished"
    # `Authorities` checks only Node objects, so a node without one must keep the pass unfinished.
    if not (reason := _lasting(lambda: unregistered_reason(api, props, props.nodes, props.stack))):
        note_finished(api, stage)
        reason = _lasting(lambda: lagging_reason(api, stage))
    if reason:
        text = f"{unfinished}: {reason}. Then run `pulumi up` here again"
        if is_repeated:
            raise OxideError(text)
        log_warning(props.urn, text)
        return props
    if stage != Stage(props.generation):
        steps = [f"Run {_ACCESS}"]
        if stage.last_pass == Pass.ISSUE:
            steps += filter(None, [restart_advice(api)])
        steps.append("Then run `pulumi up` again")
        log_warning(props.urn, f"{unfinished}: {stage.last_pass} is done. {'. '.join(steps)}")
        return props
    # Delete the ConfigMap that lists the CAs that aggregated APIs trust, because the API servers
    # never remove old CAs from it. The API servers immediately recreate it with the current CAs.
    api.call("DELETE", f"{CONFIG_MAPS}/extension-apiserver-authentication")
    log_warning(props.urn, _DONE.format(stage.generation))
    return replace(props, is_complete=True)


def _lasting(reason: Callable[[], str | None]) -> str | None:
    """Wait until `reason` returns None. After `PATIENCE`, return its result or raise its error."""
    return None if comes_true(lambda: not reason(), PATIENCE, 1, (OxideError,)) else reason()
