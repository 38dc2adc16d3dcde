import io
from types import SimpleNamespace

import pytest

from tests.support.fakes.kubernetes.shop import Shop


@pytest.fixture
def shop(demo):
    return Shop(demo)


@pytest.fixture
def released(shop):
    """Add a volume whose PVC `shop/<claim>` was deleted."""

    def add(uid="old", claim="db", **options):
        volume = shop.volume(uid, **{"pvc-name": claim, **options})
        shop.pv(volume, "Released", "Retain", claim=claim)
        return volume

    return add


@pytest.fixture
def volumes(demo, monkeypatch):
    """Run `oxide volumes`. `meanwhile` is called while the command waits for the answer."""

    def run(*arguments, typed="", meanwhile=lambda: None):
        class Keyboard(io.StringIO):
            def readline(self, *_):
                meanwhile()
                return typed

        monkeypatch.setattr("sys.stdin", Keyboard())
        code, output, errors = demo.attempt("volumes", *map(str, arguments))
        return SimpleNamespace(code=code, output=output, errors=errors)

    return run
