"""
The `Deletion` resource, which deletes a server or placement group in place of the hcloud provider.
The provider's own deletion fails if the object is already gone.

Each server and each placement group has its own `Deletion`, which is created first and is set as
the object's `deleted_with` option. If a run deletes both the object and its `Deletion`, Pulumi only
removes the object from the state, and the `Deletion` deletes it at Hetzner. If a run deletes only
the object, as with `--replace` or `--target`, the hcloud provider deletes it.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from oxide_components.clients.hetzner.api import (
    LOOKUP_TIMEOUT,
    SERVER,
)
from oxide_components.cluster.hetzner.deletion import (
    DeletionProps,
    candidates_for,
    delete_object,
    find_object,
    is_declared,
    is_in_use,
    lacks_cluster,
    missing_cluster_refusal,
    takeover_refusal,
    used_objects,
)
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import recreation_command
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, listed
lazy from oxide_components.cluster.hetzner.prerequisites import Prerequisites
lazy from oxide_components.cluster.hetzner.project import REMOVAL_TIMEOUT, Project
lazy from oxide_components.cluster.run_data.caches import HetznerCache
lazy from oxide_components.cluster.run_data.deletion_blocks import require_removed
lazy from oxide_components.cluster.run_data.handovers import Handovers
lazy from oxide_components.engine.command_line import engine_command

SUFFIX = "-deletion"
"""
Appended to the Pulumi name of a server or placement group to form the name of its `Deletion`
resource.
"""

_AGAIN = ". Run the same command again"


class DeletionLifeCycle(LifeCycle[DeletionProps]):
    """Deletes the server or placement group when the `Deletion` resource is deleted."""

    def __init__(self) -> None:
        self._prerequisites = Prerequisites()

    def check(self, olds: DeletionProps | None, news: DeletionProps) -> Iterable[str]:
        if is_known(news.cluster_name) and is_known(news.name):
            Handovers.of(news).record_declared(news.kind, news.name)
            if is_known(news.uses_group):
                _note_group(news)
        if olds is None and news.kind == "server":
            self._warn_of_missing_prerequisites(news)
        if olds and olds.kind == "server" and _is_replaced_without_refresh(olds):
            with suppress(OxideError):
                if not candidates_for(
                    Project.of(olds.run, olds.cluster_name, LOOKUP_TIMEOUT), olds
                ):
                    log_warning(
                        news.urn,
                        f"{olds.name} has no server at Hetzner, so `--replace` will fail when it "
                        f"tries to delete the server. Run `{recreation_command(olds.name)}` "
                        "instead, which creates a new server",
                    )
        refusal = olds and olds.kind == "server" and takeover_refusal(olds, news)
        return [refusal] if refusal else []

    def _warn_of_missing_prerequisites(self, server: DeletionProps) -> None:
        if not is_known(server.uses_subnet):
            return
        missing = self._prerequisites.newly_missing(
            server.run.account, server.uses_subnet, used_objects(server)
        )
        if missing:
            log_warning(
                server.urn,
                f"Hetzner no longer has {listed(missing)}, which new servers need. Run "
                "`pulumi up --refresh` in the cluster's stack",
            )

    def read(self, props: DeletionProps) -> DeletionProps:
        """Record whether the whole cluster is gone, which `delete` never assumes by itself."""
        if props.kind != "server":
            return props
        cache = HetznerCache.of(props)
        with cache.lock:
            if cache.is_cluster_missing is None:
                cache.is_cluster_missing = False
                # A refresh must succeed even if Hetzner is unreachable.
                with suppress(OxideError):
                    project = Project.for_preview(props.run, props.cluster_name)
                    cache.is_cluster_missing = lacks_cluster(project, props)
        return replace(props, is_gone=cache.is_cluster_missing or None)

    def delete(self, props: DeletionProps) -> None:
        """Delete the server or placement group. It is not an error if it is already gone."""
        if is_declared(props, props.name):
            # The program still declares the object, so keep it. Only the `Deletion` resource was
            # renamed or replaced.
            return
        _note_group(props)
        if props.is_retained:
            log_info(props.urn, f"{props.kind} {props.name} is kept, because of retain_on_delete")
            return
        project = Project.of(props.run, props.cluster_name, REMOVAL_TIMEOUT)
        with _advised(props, _AGAIN):
            resource = find_object(project, props)
            is_cluster_missing = not (resource or props.is_gone) and lacks_cluster(project, props)
        with _advised(props):
            if is_cluster_missing:
                raise OxideError(missing_cluster_refusal(props))
            if resource and props.kind == "server":
                # A pool with `join` that the program has dropped has no `Roster` in this run.
                role = props.labels.get(naming.LABEL_ROLE)
                require_removed(
                    props.run, props.name, needs_roster=role == naming.ROLE_CONTROL_PLANE
                )
        with _advised(props, _AGAIN):
            if resource and not is_in_use(project, props, resource):
                delete_object(props, resource)


class Deletion(Resource[DeletionProps], life_cycle=DeletionLifeCycle, keeps_dependencies=("uses",)):
    """Deletes the server or placement group whose `deleted_with` option refers to this resource."""


@contextmanager
def _advised(props: DeletionProps, fix: str = "") -> Iterator[None]:
    """Add the way back to an error: Pulumi has already removed the object from the state."""
    try:
        yield
    except OxideError as error:
        raise OxideError(
            f"{error}{fix}. To keep {props.name} instead, revert the change that removed it and "
            "run `oxide recover`"
        ) from None


def _note_group(server: DeletionProps) -> None:
    for name, id_ in (server.uses_group or {}).items():
        Handovers.of(server).record_id("placement group", name, id_)


def _is_replaced_without_refresh(props: DeletionProps) -> bool:
    command = engine_command()
    server_urn = (props.urn or "").replace(Deletion.type_token, SERVER).removesuffix(SUFFIX)
    return command.replaces(server_urn) and not command.refreshes
