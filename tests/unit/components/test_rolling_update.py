"""The update order of running nodes, simulated for every possible node timing."""

from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from oxide_components.components.rolling_update import _turns

sizes = st.tuples(
    st.sampled_from([1, 3, 5]), st.lists(st.integers(0, 7), max_size=4), st.integers(1, 3)
)


def _stages(control_planes: int, pools: list[int]) -> list[list[Any]]:
    named = [("cp", control_planes), *((f"pool{i}", count) for i, count in enumerate(pools))]
    return [
        [{"resource_name": f"{name}-{i}"} for i in range(1, count + 1)] for name, count in named
    ]


def _order(control_planes: int, pools: list[int], max_unavailable: int) -> dict[str, list[str]]:
    turns = _turns(_stages(control_planes, pools), max_unavailable)
    return {node["resource_name"]: [before] if before else [] for node, before in turns}


def test_control_planes_are_changed_strictly_one_after_another() -> None:
    assert _order(3, [], 3) == {"cp-1": [], "cp-2": ["cp-1"], "cp-3": ["cp-2"]}


def test_workers_are_updated_in_parallel_up_to_max_unavailable() -> None:
    order = _order(1, [5], 2)

    assert order["pool0-1"] == order["pool0-2"] == ["cp-1"]
    assert [order[f"pool0-{i}"] for i in (3, 4, 5)] == [["pool0-1"], ["pool0-2"], ["pool0-3"]]


def test_a_pool_starts_as_the_last_nodes_of_the_previous_pool_finish() -> None:
    order = _order(1, [3, 2], 2)

    assert [order["pool1-1"], order["pool1-2"]] == [["pool0-2"], ["pool0-3"]]


def test_an_empty_pool_does_not_let_the_next_begin_early() -> None:
    assert _order(3, [0, 1], 2)["pool1-1"] == ["cp-3"]


@given(sizes)
def test_every_node_is_listed_after_its_predecessor(size: tuple[int, list[int], int]) -> None:
    control_planes, pools, max_unavailable = size
    turns = _turns(_stages(control_planes, pools), max_unavailable)
    names = [node["resource_name"] for node, _ in turns]

    assert names == [
        node["resource_name"] for stage in _stages(control_planes, pools) for node in stage
    ]
    for index, (_, before) in enumerate(turns):
        assert before is None or before in names[:index]


@given(sizes, st.data())
def test_a_rollout_respects_max_unavailable_and_updates_control_planes_alone(
    size: tuple[int, list[int], int], data: st.DataObject
) -> None:
    control_planes, pools, max_unavailable = size
    order = _order(control_planes, pools, max_unavailable)
    updated: set[str] = set()
    updating: set[str] = set()
    while len(updated) < len(order):
        updating |= {
            name
            for name, before in order.items()
            if name not in updated | updating and set(before) <= updated
        }
        assert updating, "nobody waits for itself"
        has_control_plane = any(name.startswith("cp-") for name in updating)
        assert len(updating) <= (1 if has_control_plane else max_unavailable)
        finished = data.draw(st.sampled_from(sorted(updating)))
        updating.remove(finished)
        updated.add(finished)


@given(st.integers(1, 7), st.integers(1, 3))
def test_max_unavailable_workers_start_at_once(count: int, max_unavailable: int) -> None:
    order = _order(1, [count], max_unavailable)
    first = [name for name, before in order.items() if before == ["cp-1"]]

    assert len(first) == min(count, max_unavailable)
