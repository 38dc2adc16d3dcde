"""Reports the volumes that still have the labels of this cluster's predecessor."""

from collections.abc import Iterator
from typing import Final

from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.inheritance import Inheritance, inheritances
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.errors import listed

PAGE: Final = "docs/restore.md#relabelling-the-volumes"

_RELABEL: Final = "`oxide reconnect --after-restore`"


def inheritance_findings(comparison: Comparison) -> Iterator[Finding]:
    for inheritance in inheritances(comparison):
        owner = inheritance.owner
        problem = (
            f"has the labels of cluster {owner.cluster} in network {owner.network_id}, so a "
            "destroy of that cluster can delete it"
        )
        if comparison.last_restore is None and not comparison.assumptions.is_restored:
            yield from _without_restore(comparison, inheritance, problem)
            continue
        if inheritance.running:
            yield from _while_running(inheritance, problem)
            continue
        step = f"if this cluster has replaced that one, run {_RELABEL}, which relabels it ({PAGE})"
        yield from (Finding(f"volume {volume.id}", problem, step) for volume in inheritance.volumes)


def _without_restore(
    comparison: Comparison, inheritance: Inheritance, problem: str
) -> Iterator[Finding]:
    """Single PVs were copied here, which says nothing about the other cluster's other volumes."""
    (own,) = comparison.owners
    for volume in inheritance.restored:
        commands = " && ".join(
            f"hcloud volume add-label --overwrite {volume.id} {key}={value}"
            for key, value in own.labels.items()
        )
        step = f"if it now belongs to this cluster, run `{commands}` ({PAGE})"
        yield Finding(f"volume {volume.id}", problem, step, Severity.WARNING)


def _while_running(inheritance: Inheritance, problem: str) -> Iterator[Finding]:
    """The other cluster may be a neighbour, from which only these volumes were taken."""
    names = listed([server.name for server in inheritance.running])
    shutdown = " && ".join(f"hcloud server shutdown {server.id}" for server in inheritance.running)
    step = (
        f"Oxide relabels no volume while these servers run: {names}. If this cluster has replaced "
        f"that one, run `{shutdown}`, then {_RELABEL}. Otherwise relabel it yourself ({PAGE})"
    )
    for volume in inheritance.restored:
        yield Finding(f"volume {volume.id}", problem, step, Severity.WARNING)
