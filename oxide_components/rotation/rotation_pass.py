"""
The `RotationPass` resource, which ends each run of a CA rotation.

It records that the run's pass is finished, and tells the user what to do next.
"""

from dataclasses import replace
from typing import Final

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import comes_true, log_warning
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts.rotation import PAGE, Pass, Stage
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.restarts import restart_advice

from .progress import CONFIG_MAPS, lagging_reason, note_finished

PATIENCE = 15.0
"""
Seconds to wait for Talos to copy the rotation stage from a node's machine config to the annotations
of its Node object.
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
class RotationPassProps(Properties):
    """
    The stage of a CA rotation that this run has applied to the stack, and the rotation's goal.
    """

    cluster_name: str
    kubeconfig: Secret = ""
    generation: int
    """The desired value of `credentials.generation`."""
    first_generation: int = 1
    stage: str
    is_complete: bool = False
    """Output: whether the rotation is complete, so that all nodes have only the new CAs."""


class RotationPassLifeCycle(LifeCycle[RotationPassProps]):
    """
    Reports the progress of a CA rotation at the end of every run, until the rotation is complete.
    """

    tells_changes = True

    def diff(self, olds: RotationPassProps, news: RotationPassProps) -> bool:
        return news.run.has_program and (not olds.is_complete or olds.stage != news.stage)

    def create(self, props: RotationPassProps) -> RotationPassProps:
        if props.stage == str(props.first_generation) == str(props.generation):
            # The cluster was created with these CAs, so there is nothing to rotate.
            return replace(props, is_complete=True)
        return _finish(props, is_repeated=False)

    def update(self, olds: RotationPassProps, news: RotationPassProps) -> RotationPassProps:
        return _finish(news, is_repeated=olds.stage == news.stage)


class RotationPass(Resource[RotationPassProps], life_cycle=RotationPassLifeCycle):
    """Completes once the current pass of a CA rotation has reached all resources of the stack."""


def _finish(props: RotationPassProps, *, is_repeated: bool) -> RotationPassProps:
    """
    Record that the stack has finished a pass of the CA rotation, and tell the user the next step.

    If some nodes have not reached the pass, the run that applied it only warns. That run has to
    succeed, because pools in other programs need its stack outputs to catch up. A later run that is
    still at the same pass (`is_repeated`) fails instead.
    """
    api, stage = KubernetesApi(props.kubeconfig), Stage.parse(props.stage)
    note_finished(api, stage)
    unfinished = f"The rotation of the CAs to generation {props.generation} is not finished"
    if not comes_true(lambda: not lagging_reason(api, stage), PATIENCE, 1, (ApiUnavailableError,)):
        text = f"{unfinished}: {lagging_reason(api, stage)}. Then run `pulumi up` here again"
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
    # Delete the ConfigMap with the CAs that aggregated APIs trust, because API servers never remove
    # old CAs from it. They recreate it immediately.
    api.call("DELETE", f"{CONFIG_MAPS}/extension-apiserver-authentication")
    log_warning(props.urn, _DONE.format(stage.generation))
    return replace(props, is_complete=True)
