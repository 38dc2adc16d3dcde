"""The etcd snapshot before an upgrade: where it is stored, and that no upgrade runs without it."""

import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pyrage
import pytest

from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.backups import etcd_snapshot
from oxide_components.cluster.nodes.inputs import ChangeInputs
from oxide_components.engine.properties import load
from oxide_components.errors import OxideError
from tests.support.etcd_files import SNAPSHOT
from tests.support.fakes.pulumi.dict_life_cycle import this_run
from tests.support.fakes.servers.object_storage import (
    ACCESS_KEY,
    REGION,
    SECRET_KEY,
    object_storage,
)


class FakeTalosctl:
    """
    Control planes that return snapshots. `content` has them by private IP, or None for no response.
    """

    def __init__(self) -> None:
        self.content: dict[str, bytes | None] = {}
        self.queried_nodes: list[str] = []

    def run(self, *args: str, node: str, endpoint: str, timeout: float = 30) -> str:
        assert args[:2] == ("etcd", "snapshot")
        self.queried_nodes.append(node)
        content = self.content.get(node, SNAPSHOT)
        if content is None:
            raise TalosError(f"talosctl etcd on {node}: Unavailable")
        Path(args[2]).write_bytes(content)
        return ""


@pytest.fixture(autouse=True)
def _project_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A project with its own temporary directory."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "tmp"))
    (tmp_path / "tmp").mkdir()
    yield
    assert list((tmp_path / "tmp").iterdir()) == []


@pytest.fixture
def messages(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    lines: list[str] = []
    monkeypatch.setattr(etcd_snapshot, "log_info", lambda _urn, text: lines.append(text))
    return lines


def _take_once(talosctl: FakeTalosctl, **props: Any) -> None:
    control_planes = [
        {
            "name": f"demo-cp-{i}",
            "private_address": f"10.0.0.1{i}",
            "public_address": f"192.0.2.{i}",
        }
        for i in (1, 2, 3)
    ]
    untyped_talosctl: Any = talosctl
    inputs = {"cluster_name": "demo", "control_planes": control_planes, **props}
    etcd_snapshot.take_once(untyped_talosctl, load(ChangeInputs, {**inputs, "run": this_run()}))


def _bucket(endpoint: str, **changes: str) -> dict[str, str]:
    bucket = {"endpoint": endpoint, "name": "backups", "region": REGION, "prefix": "etcd"}
    return {**bucket, "access_key": ACCESS_KEY, "secret_key": SECRET_KEY, **changes}


def test_a_snapshot_is_a_file_that_only_its_owner_can_read(messages: list[str]) -> None:
    _take_once(FakeTalosctl(), etcd_snapshot_directory="kept/here")

    (file,) = Path("kept/here").iterdir()
    assert file.read_bytes() == SNAPSHOT
    assert file.stat().st_mode & 0o777 == 0o600
    assert Path("kept/here").stat().st_mode & 0o777 == 0o700
    assert messages == [f"etcd snapshot: {file}"]


def test_a_hosted_runner_changes_nothing_without_a_bucket(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RUNNER_ENVIRONMENT", "github-hosted")

    with pytest.raises(OxideError, match=r"backup\.bucket is not set"):
        _take_once(FakeTalosctl(), etcd_snapshot_directory="kept")
    # The user has turned snapshots off.
    _take_once(FakeTalosctl(), etcd_snapshot_directory="")
    with object_storage("backups") as storage:
        bucket = _bucket(storage.endpoint)
        _take_once(FakeTalosctl(), etcd_snapshot_directory="kept", etcd_snapshot_bucket=bucket)


def test_without_a_control_plane_there_is_no_snapshot() -> None:
    with pytest.raises(OxideError, match="snapshot failed: no control plane is available"):
        _take_once(FakeTalosctl(), etcd_snapshot_directory="kept", control_planes=[])


def test_a_run_takes_only_one_snapshot(messages: list[str]) -> None:
    talosctl = FakeTalosctl()
    for _ in range(3):
        _take_once(talosctl, etcd_snapshot_directory="kept")

    assert talosctl.queried_nodes == ["10.0.0.11"]
    assert len(messages) == 1


def test_no_snapshot_is_taken_without_a_directory_or_a_bucket() -> None:
    talosctl = FakeTalosctl()
    _take_once(talosctl)

    assert talosctl.queried_nodes == []


def test_a_snapshot_is_stored_in_both_the_directory_and_the_bucket(messages: list[str]) -> None:
    with object_storage("backups") as storage:
        _take_once(
            FakeTalosctl(),
            etcd_snapshot_directory="kept",
            etcd_snapshot_bucket=_bucket(storage.endpoint),
        )

    (file,) = Path("kept").iterdir()
    assert storage.buckets == {"backups": {f"etcd/{file.name}": SNAPSHOT}}
    assert messages == [f"etcd snapshot: {file}, s3://backups/etcd/{file.name}"]


def test_the_uploaded_snapshot_is_encrypted_with_the_age_key(
    messages: list[str], tmp_path: Path
) -> None:
    key = pyrage.x25519.Identity.generate()
    with object_storage("backups") as storage:
        bucket = _bucket(storage.endpoint, age_public_key=str(key.to_public()))
        _take_once(FakeTalosctl(), etcd_snapshot_directory="kept", etcd_snapshot_bucket=bucket)

    (file,) = Path("kept").iterdir()
    assert file.read_bytes() == SNAPSHOT
    ((name, content),) = storage.buckets["backups"].items()
    assert name == f"etcd/{file.name}.age"
    assert pyrage.decrypt(content, [key]) == SNAPSHOT


def test_a_snapshot_for_a_bucket_only_leaves_no_local_file(
    messages: list[str], tmp_path: Path
) -> None:
    with object_storage("backups") as storage:
        _take_once(FakeTalosctl(), etcd_snapshot_bucket=_bucket(storage.endpoint))

    ((key, content),) = storage.buckets["backups"].items()
    assert content == SNAPSHOT
    assert messages == [f"etcd snapshot: s3://backups/{key}"]
    assert [path.name for path in tmp_path.iterdir()] == ["tmp"]


def test_a_failed_upload_stops_the_upgrade_and_can_be_retried(
    messages: list[str],
) -> None:
    with object_storage("backups") as storage:
        wrong = _bucket(storage.endpoint, secret_key="wrong-secret-key")
        with pytest.raises(OxideError) as raised:
            _take_once(FakeTalosctl(), etcd_snapshot_bucket=wrong)

        assert "SignatureDoesNotMatch" in str(raised.value)
        assert "the change cannot start, because uploading" in str(raised.value)
        assert "remove the setting" in str(raised.value)
        assert "secret-key" not in str(raised.value)
        assert messages == []

        _take_once(FakeTalosctl(), etcd_snapshot_bucket=_bucket(storage.endpoint))
        assert len(storage.buckets["backups"]) == 1


def test_a_failed_or_truncated_snapshot_is_retried_on_the_next_control_plane(
    messages: list[str],
) -> None:
    talosctl = FakeTalosctl()
    talosctl.content = {"10.0.0.11": None, "10.0.0.12": SNAPSHOT[:-100]}
    _take_once(talosctl, etcd_snapshot_directory="kept")

    (file,) = Path("kept").iterdir()
    assert file.read_bytes() == SNAPSHOT
    assert talosctl.queried_nodes == ["10.0.0.11", "10.0.0.12", "10.0.0.13"]


def test_the_upgrade_stops_if_no_control_plane_returns_a_complete_snapshot() -> None:
    talosctl = FakeTalosctl()
    talosctl.content = {"10.0.0.11": None, "10.0.0.12": SNAPSHOT[:-100], "10.0.0.13": None}
    with pytest.raises(OxideError) as raised:
        _take_once(talosctl, etcd_snapshot_directory="kept")

    assert "the change cannot start, because taking an etcd snapshot failed" in str(raised.value)
    assert "the snapshot from demo-cp-2 is truncated" in str(raised.value)
    assert list(Path("kept").iterdir()) == []


def test_the_error_names_a_backup_directory_that_cannot_be_created() -> None:
    Path("file").touch()
    with pytest.raises(OxideError, match=r"backup\.directory file/kept: Not a directory"):
        _take_once(FakeTalosctl(), etcd_snapshot_directory="file/kept")
