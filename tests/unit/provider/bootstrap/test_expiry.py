"""Expiring credentials cause a warning, and are not used after their renewal."""

import pytest

from oxide_components.common.facts.certificates import authority_expiry, expiry_notice
from oxide_components.provider.bootstrap import api_gate
from oxide_components.provider.bootstrap.api_gate import ApiGate
from tests.support.certificates import date_in, kubeconfig, talosconfig
from tests.support.fakes.kubernetes.stored_objects import StoredObjects
from tests.support.fakes.pulumi.engine import Engine


@pytest.mark.parametrize(
    ("kubernetes", "talos", "notice"),
    [
        (300, 29, None),
        (300, 5, f"talosconfig will expire on {date_in(5)}"),
        (-1, -1, f"kubeconfig and talosconfig expired on {date_in(-1)}"),
        (-1, 2, f"kubeconfig expired on {date_in(-1)}; talosconfig will expire on {date_in(2)}"),
    ],
)
def test_the_notice_names_each_date(kubernetes: int, talos: int, notice: str | None) -> None:
    configs = {"kubeconfig": kubeconfig(kubernetes), "talosconfig": talosconfig(talos)}

    assert expiry_notice(**configs) == notice
    assert {f"{authority_expiry(config):%Y-%m-%d}" for config in configs.values()} == {
        date_in(3000)
    }


def test_a_string_without_a_certificate_has_no_date() -> None:
    assert expiry_notice(kubeconfig="", talosconfig="crt: bm8=") is None


def _gate(days: int) -> dict[str, str]:
    configs = {"kubeconfig": kubeconfig(days), "talosconfig": talosconfig(days)}
    return {"cluster_name": "demo", **configs}


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    StoredObjects(monkeypatch)
    logged: list[str] = []
    monkeypatch.setattr(api_gate, "log_warning", lambda _, text: logged.append(text))
    return logged


def test_the_preview_warns_that_the_update_renews_expiring_credentials(warnings: list[str]) -> None:
    engine = Engine(ApiGate)
    old = _gate(3)
    engine.recorded(old, old)
    engine.previewed(_gate(365))

    (text,) = warnings
    assert f"will expire on {date_in(3)}; this update renews them" in text


def test_a_refresh_names_the_renewal_and_then_uses_the_new_credentials(
    warnings: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("oxide_components.engine.shared_credentials.WAIT_TIMEOUT", 0)
    engine = Engine(ApiGate)
    old = _gate(-1)
    new = _gate(365)
    engine.recorded(old, old)
    with monkeypatch.context() as rejected:
        StoredObjects(rejected).unreachable.add("https://127.0.0.1:6443")
        engine.refresh()
    (text,) = warnings
    assert "run `pulumi up` without `--refresh`" in text

    assert not engine.up(new)
    warnings.clear()
    engine.refresh()

    assert warnings == []
    assert engine.outputs["kubeconfig"] == new["kubeconfig"]
