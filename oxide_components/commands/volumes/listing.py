"""Lists a cluster's volumes with their PVC, state, size and price."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.billing import Billing
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.inventory import HetznerInventory, StateInventory
from oxide_components.cluster.storage.unused_volumes import PAGE, is_unused, shown_state
from oxide_components.cluster.storage.volumes import ClusterVolume, VolumeState
from oxide_components.commands.output.streams import print_json, publishable
from oxide_components.commands.report_blocks import Block, Line, Styled, Table, Tone
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT
from oxide_components.commands.survey.comparison import StackComparison
from oxide_components.commands.survey.outdated_workers import recorded_restores
from oxide_components.commands.terminal import print_report
from oxide_components.common.facts.naming import LABEL_CLUSTER
from oxide_components.errors import OxideError, counted

from .sources import prices_of, ready_api, whole_cluster

type _Data = Mapping[str, Any]

_FOREIGN: Final = (
    "A foreign volume lacks this cluster's labels, for example because a destroy has kept it, or "
    "after a restore into a new stack. Oxide does not delete it."
)


def list_volumes(pulumi: PulumiCli, *, as_json: bool) -> None:
    cluster = whole_cluster(pulumi)
    prices = prices_of(cluster)
    try:
        data = listing(StackComparison.of(cluster, ready_api(cluster)), prices)
    except hetzner_api.HetznerError:
        raise
    except OxideError as error:
        data = {**listing(_from_hetzner(cluster), prices), "not_checked": publishable(str(error))}
    if as_json:
        print_json(data)
        return
    notes = (cluster.advice(note, pulumi.cluster) for note in _notes(data))
    print_report([*report(data), *(Line(note, indent=0) for note in notes)])


def _from_hetzner(cluster: RecordedCluster) -> Comparison:
    """Unlike `StackComparison`, this also works once the cluster's servers are deleted."""
    client = hetzner_api.lookup_client(cluster.account, 3 * THOROUGH_TIMEOUT)
    hetzner = HetznerInventory(Project(cluster.name, client), cluster.account, cluster.server_ids)
    state = StateInventory(cluster.state, cluster.name)
    comparison = Comparison(
        hetzner=hetzner, listing=None, restores=recorded_restores(cluster), state=state
    )
    if not (hetzner.nodes or any(_listed(comparison))):
        raise OxideError(
            "the token's Hetzner project has no server or volume of the cluster. Check "
            f"{cluster.account.token_setting}"
        )
    return comparison


def listing(comparison: Comparison, prices: Billing | None) -> _Data:
    """Return what `--json` prints. None means that a value is unknown, or does not apply."""
    volumes = [volume_data(entry, prices) for entry in _listed(comparison)]
    unused = [volume for volume in volumes if volume["is_unused"]]
    return {
        "cluster": comparison.hetzner.cluster,
        "currency": prices.currency if prices else None,
        "volumes": sorted(volumes, key=lambda volume: (volume["pvc"] or "", volume["id"])),
        "total": sum_of(volumes, prices),
        "unused": sum_of(unused, prices) if comparison.listing else None,
        "is_restore_unsettled": comparison.is_restore_unsettled,
        "not_checked": None,
    }


def _listed(comparison: Comparison) -> Iterator[ClusterVolume]:
    """Include the foreign volumes that a user would miss: those with a PV or the cluster's name."""
    for volume in comparison.hetzner.volumes.values():
        entry = ClusterVolume(comparison, volume)
        is_namesake = volume.labels.get(LABEL_CLUSTER) == comparison.hetzner.cluster
        if entry.is_own or entry.is_declared or entry.pvs or is_namesake:
            yield entry


def volume_data(entry: ClusterVolume, prices: Billing | None) -> _Data:
    volume = entry.volume
    server = entry.comparison.hetzner.server_of(volume)
    return {
        "id": volume.id,
        "name": publishable(volume.name),
        "pvc": entry.claim and publishable(entry.claim),
        "pv": publishable(entry.pv.name) if entry.pv else None,
        "state": shown_state(entry),
        "is_unused": is_unused(entry) if entry.comparison.listing else None,
        "server": publishable(server.name) if server else None,
        "created": volume.created.isoformat(),
        "size_gb": volume.size,
        "monthly_price": _price(volume.size, prices),
    }


def sum_of(volumes: Sequence[_Data], prices: Billing | None) -> _Data:
    size = sum(volume["size_gb"] for volume in volumes)
    return {"count": len(volumes), "size_gb": size, "monthly_price": _price(size, prices)}


def _price(size: int, prices: Billing | None) -> float | None:
    return round(size * prices.gigabyte_price, 2) if prices else None


def report(data: _Data) -> Iterator[Block]:
    if not data["volumes"]:
        yield Line(f"The cluster {data['cluster']} has no volumes.")
        return
    currency = data["currency"]
    yield volume_table(data["volumes"], currency)
    yield Line()
    yield Line(Styled("Total:  ", bold=True), sum_text(data["total"], currency))
    if unused := data["unused"]:
        yield Line(Styled("Unused: ", bold=True), sum_text(unused, currency))
    else:
        yield Line(Styled("Unused: ", bold=True), Styled("unknown", Tone.WARNING))


def volume_table(volumes: Sequence[_Data], currency: str | None) -> Table:
    rows = [("ID", "PVC", "STATE", "SIZE", f"{currency or 'PRICE'}/MONTH", "CREATED")]
    for volume in volumes:
        state = Styled(volume["state"], Tone.WARNING if volume["is_unused"] else Tone.PLAIN)
        price = f"{volume['monthly_price']:.2f}" if currency else "?"
        size = f"{volume['size_gb']} GB"
        day = volume["created"].partition("T")[0]
        rows.append((str(volume["id"]), volume["pvc"] or "-", state, size, price, day))
    return Table(rows)


def sum_text(total: _Data, currency: str | None) -> str:
    if not (count := total["count"]):
        return "none"
    text = f"{counted(count, 'volume')}, {total['size_gb']} GB"
    if currency is None:
        return text
    return f"{text}, {total['monthly_price']:.2f} {currency} a month without VAT"


def _notes(data: _Data) -> Iterator[str]:
    if reason := data["not_checked"]:
        yield f"The use of the volumes is unknown: {reason}. `oxide diagnose` shows the cause."
    elif data["is_restore_unsettled"]:
        yield "The states may be those of the snapshot until the restore is finished. See `oxide diagnose`."
    elif data["unused"]["count"]:
        yield "To give a volume back to its PVC, run `oxide reconnect ID`."
        yield f"To delete volumes with their data, run `oxide volumes delete ID...` ({PAGE})."
    if any(volume["state"] == VolumeState.FOREIGN for volume in data["volumes"]):
        yield _FOREIGN
