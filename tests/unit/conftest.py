"""Fixtures of the quick tests."""

from collections.abc import Iterator
from datetime import date
from functools import cache
from pathlib import Path
from typing import cast

import botocore.session
import pulumi
import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components import JoinArgs
from tests.support.fakes.commands.surveyed_cluster import SurveyedCluster, set_date
from tests.support.fakes.nodes.running_cluster import RunningCluster
from tests.support.recording import JOIN, skip_hetzner_checks


@pytest.fixture(autouse=True, scope="session")
def _shared_s3_models() -> Iterator[None]:
    """Each session of boto3 would parse the same megabytes of JSON again."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(botocore.session, "create_loader", cache(botocore.session.create_loader))
        yield


@pytest.fixture
def join() -> JoinArgs:
    """The output `join` of a cluster."""
    return cast(JoinArgs, dict(JOIN))


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> RunningCluster:
    """A running fake cluster with a fake clock."""
    return RunningCluster(monkeypatch, tmp_path)


@pytest.fixture
def no_hetzner(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Settings are validated without requests to Hetzner."""
    skip_hetzner_checks(monkeypatch)
    yield
    # The SDK keeps one configuration for the process, and other tests read it.
    pulumi.runtime.set_all_config({})


@pytest.fixture
def offline(no_hetzner: None, monkeypatch: pytest.MonkeyPatch) -> None:
    """Like `no_hetzner`, with the token that add-ons need."""
    monkeypatch.setenv("HCLOUD_TOKEN", "planted")


@pytest.fixture
def demo(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Iterator[SurveyedCluster]:
    set_date(monkeypatch, date(2026, 12, 1))
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        yield SurveyedCluster(root, tmp_path, monkeypatch, capsys)
