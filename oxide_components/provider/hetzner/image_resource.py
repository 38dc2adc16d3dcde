"""The `TalosImage` resource, which manages a Talos snapshot that Oxide builds."""

from collections.abc import Iterable
from dataclasses import replace

import pulumi

from oxide_components.clients.hetzner.api import client, explained
from oxide_components.cluster.hetzner.custom_labels import Labels, relabel
from oxide_components.cluster.hetzner.image_builder import (
    TalosSource,
    is_gone,
    remove_snapshots,
    talos_snapshot,
)
from oxide_components.common.process.progress import is_interrupted, log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.run_data.handovers import Handovers


@record
class TalosImageProps(TalosSource):
    """
    The Talos version, schematic and architecture that a snapshot is built from, and the ID of the
    resulting snapshot.
    """

    location: str
    """The preferred Hetzner location for the temporary server that builds the snapshot."""
    hetzner_labels: Labels | None = None
    """
    The snapshot's custom labels. The temporary server does not get them, because a firewall that
    selects one of them could block the build.
    """
    image_id: str | None = None
    """The ID of the snapshot, or None if it has been deleted."""

    @property
    def id(self) -> str:
        return self.architecture

    @property
    def is_lost(self) -> bool:
        """
        Whether the snapshot has no ID in the state, was deleted, or belongs to another cluster.
        """
        return not self.image_id or is_gone(
            self.run.account, self.image_id, self.cluster_name, self.uid
        )


class TalosImageLifeCycle(LifeCycle[TalosImageProps]):
    """
    Builds the Talos snapshot for one architecture, and replaces it when the desired image changes.

    Old snapshots are deleted, because a server no longer needs its snapshot once it has been
    created.
    """

    def check(self, _olds: TalosImageProps | None, news: TalosImageProps) -> Iterable[str]:
        Handovers.of(news).record_wanted_image(news.architecture)
        return ()

    def diff(self, olds: TalosImageProps, news: TalosImageProps) -> bool:
        """
        Return whether the Talos version, the schematic, the cluster's unique ID or the custom
        labels changed, or the snapshot no longer exists.
        """
        before, after = (
            (props.talos_version, props.schematic_id, props.uid, props.hetzner_labels or {})
            for props in (olds, news)
        )
        if before != after or olds.is_lost:
            return True
        Handovers.of(olds).record_image(str(olds.image_id), is_current=True)
        return False

    def previewed(self, olds: TalosImageProps, news: TalosImageProps) -> TalosImageProps:
        """
        In a preview, assume that the snapshot ID stays the same, because the preview of new servers
        needs a known ID.
        """
        return replace(news, image_id=olds.image_id)

    def create(self, props: TalosImageProps) -> TalosImageProps:
        """Build the snapshot, or adopt it if a killed run has already built it."""
        return _finished(props, talos_snapshot(props, props.location), None)

    def update(self, olds: TalosImageProps, news: TalosImageProps) -> TalosImageProps:
        """
        Build the new snapshot, then delete the old one.

        If the build fails and the old snapshot still exists, log a warning and keep the old
        snapshot, so that the run can go on to update the existing nodes.
        """
        try:
            image_id = talos_snapshot(news, news.location, olds.image_id)
        except OxideError as error:
            if is_interrupted() or olds.is_lost:
                raise
            log_warning(
                news.urn,
                f"{error}. For now, new servers boot from the old image (Talos "
                f"{olds.talos_version}). The next run tries to build the new image again",
            )
            Handovers.of(news).record_image(str(olds.image_id), is_current=False)
            return olds
        return _finished(news, image_id, olds.hetzner_labels)

    def read(self, props: TalosImageProps) -> TalosImageProps:
        """Clear the ID of a snapshot that no longer exists."""
        return replace(props, image_id=None) if props.is_lost else props

    def delete(self, props: TalosImageProps) -> None:
        """Delete the snapshot, unless the resource has only got a new URN."""
        if Handovers.of(props).is_image_wanted(props.architecture):
            return
        remove_snapshots(
            props.run.account, props.cluster_name, props.architecture, uid=props.uid, urn=props.urn
        )


class TalosImage(Resource[TalosImageProps], life_cycle=TalosImageLifeCycle):
    """
    A Talos snapshot that Oxide builds for one cluster and one CPU architecture. New servers boot
    from it, and it is deleted with the cluster.
    """

    image_id: pulumi.Output[str]
    """ID of the snapshot."""


def _finished(props: TalosImageProps, image_id: str, recorded: Labels | None) -> TalosImageProps:
    """Label a snapshot, hand it over to the nodes, and return the properties to record."""
    if recorded or props.hetzner_labels:
        with explained(f"labels of the Talos image {image_id}"):
            image = client(props.run.account).images.get_by_id(int(image_id))
            relabel(image, recorded, props.hetzner_labels)
    Handovers.of(props).record_image(image_id, is_current=True)
    return replace(props, image_id=image_id)
