"""The base class of the data that a run keeps for each cluster."""

from typing import Protocol, Self

from oxide_components.engine.run import Run


class ClusterProps(Protocol):
    @property
    def run(self) -> Run: ...

    @property
    def cluster_name(self) -> str: ...


class ClusterData:
    """Resources use it from parallel threads, so copy a collection before you iterate over it."""

    @classmethod
    def of(cls, props: ClusterProps) -> Self:
        return props.run.shared(cls, props.cluster_name)
