"""The `CloudCleanup` resource, which deletes the `Leftovers` of a cluster in a destroy."""

from contextlib import suppress

from oxide_components.clients.hetzner.api import HetznerError
from oxide_components.cluster.teardown.leftovers import (
    CloudCleanupProps,
    Leftovers,
    remaining_servers,
    remove_autoscaled,
)
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.hetzner.project import (
    REMOVAL_TIMEOUT,
    Project,
)
lazy from oxide_components.engine.command_line import engine_command


class CloudCleanupLifeCycle(LifeCycle[CloudCleanupProps]):
    """
    On destroy, deletes the cluster's load balancers, its routes and, if requested, its volumes.

    Objects with deletion protection are kept. Only the Hetzner API is used, so this works even if
    the cluster is down.
    """

    def diff(self, olds: CloudCleanupProps, news: CloudCleanupProps) -> bool:
        """
        Return whether any input changed, so that Pulumi saves the new values for a later destroy.
        """
        return olds != news

    def read(self, props: CloudCleanupProps) -> CloudCleanupProps:
        """In `pulumi refresh`, log what a destroy would do with load balancers and volumes."""
        if engine_command().operation == "update":
            return props
        # A refresh must succeed even if the cluster is down.
        with suppress(OxideError):
            Leftovers(Project.for_preview(props.run, props.cluster_name), props).announce()
        return props

    def delete(self, props: CloudCleanupProps) -> None:
        """Delete the autoscaled servers, then the load balancers, routes and volumes."""
        project = Project.of(props.run, props.cluster_name, REMOVAL_TIMEOUT)
        remove_autoscaled(project, props)
        try:
            foreign = remaining_servers(project, props)
            leftovers = Leftovers(project, props)
        except HetznerError as error:
            raise OxideError(
                f"the cluster's objects at Hetzner cannot be listed: {error}; run the same "
                "command again"
            ) from None
        if foreign:
            # Fail, so that this resource stays in the state. The remaining servers may still use
            # the load balancers and volumes, and without this resource no later run could delete
            # those.
            reasons = "; ".join(props.in_the_way(foreign))
            raise OxideError(f"{reasons}. Then run the same command again")
        if failures := leftovers.clear():
            raise OxideError("; ".join(failures) + "; then run the same command again")


class CloudCleanup(Resource[CloudCleanupProps], life_cycle=CloudCleanupLifeCycle):
    """
    Deleting this resource deletes the Hetzner objects that the cluster's controllers created.

    A destroy has to delete it after the servers and before the subnets. So the servers must depend
    on this resource, and this resource on the subnets.
    """
