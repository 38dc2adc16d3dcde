"""The lab's matrix covers all pairs, and its stacks are valid."""

from pathlib import Path

import pytest

from oxide_components.settings.cluster_config import ClusterConfig
from tests.lab import matrix
from tests.support.stack_values import raw


def test_every_value_and_every_possible_pair_of_values_occurs() -> None:
    found = set().union(*map(matrix.pairs, matrix.ROWS))

    assert matrix.possible_pairs() - found == set()
    assert found - matrix.possible_pairs() == set()
    for axis, values in matrix.AXES.items():
        assert {row[axis] for row in matrix.ROWS} == set(values)


def test_it_has_no_more_rows_than_it_needs_and_different_ones() -> None:
    assert 12 <= len(matrix.ROWS) <= 16
    assert len({row["id"] for row in matrix.ROWS}) == len(matrix.ROWS)


@pytest.mark.parametrize("row", matrix.ROWS, ids=lambda row: row["id"])
def test_the_configuration_accepts_every_row(row: matrix.Row, tmp_path: Path) -> None:
    manifest = tmp_path / "gateway-api.yaml"
    manifest.touch()
    network = 1 if row["network"] == "given" else None
    values = matrix.settings(row, network, manifest)

    config = ClusterConfig.parse(raw({"clusterName": row["id"], **values}))

    assert config.control_planes == int(row["controlPlanes"])


def test_the_first_rows_are_small_ones_that_exist() -> None:
    first = [row for row in matrix.ROWS if row["id"] in matrix.FIRST_ROWS]

    assert len(first) == len(matrix.FIRST_ROWS)
    assert {row["controlPlanes"] for row in first} == {"1"}
