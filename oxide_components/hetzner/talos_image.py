"""The resource behind a Talos snapshot that Oxide makes."""

from dataclasses import replace

import pulumi

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import is_interrupted, log_warning
from oxide_components.engine.properties import record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError

from .image_builder import TalosSource, is_gone, remove_snapshots, talos_snapshot


@record
class TalosImageProps(TalosSource):
    """What a snapshot is made from, and which it is."""

    location: str
    """Where the server that makes it should be."""
    image_id: str | None = None
    """Id of the snapshot; None where it is gone."""

    @property
    def id(self) -> str:
        return self.architecture

    @property
    def is_lost(self) -> bool:
        """Whether the snapshot is gone."""
        return not self.image_id or is_gone(
            self.run.account, self.image_id, self.cluster_name, self.uid
        )


class TalosImageLifeCycle(LifeCycle[TalosImageProps]):
    """One snapshot at a time: servers that exist outlive theirs."""

    def diff(self, olds: TalosImageProps, news: TalosImageProps) -> bool:
        """Another Talos, a snapshot that somebody has removed, or one that an earlier release has made."""
        before, after = ((one.talos_version, one.schematic_id, one.uid) for one in (olds, news))
        return before != after or olds.is_lost

    def previewed(self, olds: TalosImageProps, news: TalosImageProps) -> TalosImageProps:
        """The recorded id: a preview of new servers needs one."""
        return replace(news, image_id=olds.image_id)

    def create(self, props: TalosImageProps) -> TalosImageProps:
        """Make the snapshot, or find the one that a killed run has made."""
        return replace(props, image_id=talos_snapshot(props, props.location))

    def update(self, olds: TalosImageProps, news: TalosImageProps) -> TalosImageProps:
        """Make the new snapshot, then remove the old one. Without the new one, existing nodes can change all the same."""
        try:
            return replace(news, image_id=talos_snapshot(news, news.location, olds.image_id))
        except OxideError as error:
            if is_interrupted() or olds.is_lost:
                raise
            log_warning(
                news.urn,
                f"{error}. New servers keep getting the image of Talos {olds.talos_version}, and the next run tries again",
            )
            return olds

    def read(self, props: TalosImageProps) -> TalosImageProps:
        """Forget a snapshot that is gone."""
        return replace(props, image_id=None) if props.is_lost else props

    def delete(self, props: TalosImageProps) -> None:
        """Remove the snapshot."""
        remove_snapshots(
            props.run.account, props.cluster_name, props.architecture, uid=props.uid, urn=props.urn
        )


class TalosImage(Resource[TalosImageProps], life_cycle=TalosImageLifeCycle):
    """The snapshot that new servers of one architecture boot from. The cluster owns it."""

    image_id: pulumi.Output[str]
    """Id of the snapshot."""
