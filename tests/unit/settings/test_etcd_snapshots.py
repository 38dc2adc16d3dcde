"""Which files are accepted as an etcd snapshot."""

from pathlib import Path

import pytest

from oxide_components.settings.etcd_snapshots import is_copied, snapshot_problem
from tests.support.etcd_files import etcd_data, etcd_snapshot


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "etcd.db"


@pytest.mark.parametrize("pages", [2, 300])
def test_a_complete_snapshot_is_accepted(file: Path, pages: int) -> None:
    file.write_bytes(etcd_snapshot(pages))

    assert snapshot_problem(str(file)) == ""
    assert not is_copied(str(file))


def test_a_copied_data_file_serves_as_a_snapshot(file: Path) -> None:
    file.write_bytes(etcd_data())

    assert snapshot_problem(str(file)) == ""
    assert is_copied(str(file))


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        (b"", "is an empty file"),
        (b"apiVersion: v1\n", "is not an etcd snapshot"),
        (b"\0" * 8192, "is not an etcd snapshot"),
        (etcd_data()[:-4096], "is truncated"),
        (etcd_snapshot()[:-700], "is truncated"),
        (
            etcd_snapshot()[:-40] + b"damaged." + etcd_snapshot()[-32:],
            "is corrupt: its checksum does not match",
        ),
    ],
)
def test_an_invalid_snapshot_is_rejected_with_the_cause(
    file: Path, content: bytes, problem: str
) -> None:
    file.write_bytes(content)

    assert snapshot_problem(str(file)) == problem


def test_a_directory_or_missing_file_is_rejected_as_a_snapshot(tmp_path: Path) -> None:
    assert snapshot_problem(str(tmp_path)) == "is not a file"
    assert snapshot_problem(str(tmp_path / "lost.db")) == (
        "cannot be read: no such file or directory"
    )
