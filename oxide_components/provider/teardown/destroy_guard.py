"""
The `DestroyGuard` resource, which stops a `pulumi destroy` that would fail halfway.

Pulumi deletes this resource before the cluster's other resources. Its deletion fails if any of
those could not be deleted, so the destroy stops while the cluster is still intact.
"""

from contextlib import suppress
from dataclasses import replace

from oxide_components.cluster.teardown.obstacles import (
    DestroyGuardProps,
    destroy_refusal,
    is_whole_cluster_missing,
    obstacles,
    with_state_advice,
)
from oxide_components.common.process.progress import log_info
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.hetzner.project import Project
lazy from oxide_components.cluster.state.records import CleanupRecord
lazy from oxide_components.cluster.state.stack_objects import read_stack_state
lazy from oxide_components.cluster.storage.kept_volumes import (
    withdrawn_deletion_refusal,
)
lazy from oxide_components.engine.command_line import engine_command


class DestroyGuardLifeCycle(LifeCycle[DestroyGuardProps]):
    """
    Checks whether a destroy can succeed.

    The check queries only the Hetzner API, not the cluster. A cluster that is down, partly created
    or partly destroyed can therefore still be destroyed.
    """

    def diff(self, olds: DestroyGuardProps, news: DestroyGuardProps) -> bool:
        """
        Return whether any input changed, so that Pulumi saves the new values for a later destroy.
        """
        return replace(olds, is_gone=None) != news

    def read(self, props: DestroyGuardProps) -> DestroyGuardProps:
        """
        In `pulumi refresh`, log everything that would block a destroy.

        This is done here because the preview of `pulumi destroy` never calls `delete`.
        """
        # A refresh must succeed even if the cluster is down.
        with suppress(OxideError):
            project = Project.for_preview(props.run, props.cluster_name)
            reasons = obstacles(project, props, is_forecast=True)
            if engine_command().operation != "update":
                for line in reasons:
                    log_info(props.urn, f"a destroy would be refused: {line}")
            return replace(props, is_gone=is_whole_cluster_missing(project, props) or None)
        return props

    def delete(self, props: DestroyGuardProps) -> None:
        state = read_stack_state(props.urn)
        refusal = destroy_refusal(props, state)
        # An update that removes the cluster does not pass `early_refusal`.
        if not refusal and (cleanup := state.sibling(props.urn, CleanupRecord)):
            refusal = withdrawn_deletion_refusal(cleanup, state, props.run)
        if refusal:
            raise OxideError(with_state_advice(refusal, state, props))


class DestroyGuard(Resource[DestroyGuardProps], life_cycle=DestroyGuardLifeCycle):
    """
    A resource that stops a destroy that would fail halfway.

    It must depend on all other resources of the cluster, so that Pulumi deletes it first.
    """
