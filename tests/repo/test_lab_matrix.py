"""The lab's matrix covers all pairs, and its stacks are valid."""

from pathlib import Path

import pytest

from oxide_components.settings.cluster_config import ClusterConfig
from tests.lab.helpers import matrix
from tests.support.stack_values import raw


def test_the_matrix_covers_every_value_and_every_possible_pair() -> None:
    covered = set().union(*map(matrix.pairs, matrix.ROWS))

    assert matrix.possible_pairs() - covered == set()
    assert covered - matrix.possible_pairs() == set()
    for axis, values in matrix.AXES.items():
        assert {row[axis] for row in matrix.ROWS} == set(values)


@pytest.mark.parametrize("row", matrix.ROWS, ids=lambda row: row["id"])
def test_every_matrix_row_is_a_valid_configuration(row: matrix.Row, tmp_path: Path) -> None:
    manifest = tmp_path / "gateway-api.yaml"
    manifest.touch()
    network = 1 if row["network"] == "given" else None
    values = matrix.settings(row, network, manifest)

    config = ClusterConfig.parse(raw({"clusterName": row["id"], **values}))

    assert config.control_planes == int(row["controlPlanes"])
