import io
from types import SimpleNamespace

import pytest

from oxide_components.common.process import progress
from tests.support.fakes.clock import Clock
from tests.support.fakes.kubernetes.shop import Shop
from tests.support.fakes.kubernetes.storage_controllers import StorageControllers


@pytest.fixture
def clock(monkeypatch):
    """Only Oxide's waits use it, because Hetzner's emulator runs in this process."""
    clock = Clock()
    fake_time = SimpleNamespace(monotonic=lambda: clock.now, sleep=clock.sleep)
    monkeypatch.setattr(progress, "time", fake_time)
    return clock


@pytest.fixture
def shop(demo, monkeypatch, tmp_path, clock):
    """No test may lose a volume."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    controllers = StorageControllers(monkeypatch, demo.kubernetes)
    yield Shop(demo)
    assert controllers.deleted_pvs == []


@pytest.fixture
def reconnect(demo, shop, monkeypatch):
    def run(*arguments, typed=""):
        monkeypatch.setattr("sys.stdin", io.StringIO(typed))
        code, output, errors = demo.attempt("reconnect", *map(str, arguments))
        return SimpleNamespace(code=code, output=output, errors=errors)

    return run
