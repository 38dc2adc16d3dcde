"""Configs that a node accepts, but that one of Talos' controllers fails on."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from oxide_components.cluster.nodes.actions.config_effect import ConfigEffect
from oxide_components.errors import OxideError
from tests.support.fakes.nodes.controller_log import JSON_LINE, KUBELET, NO_SCHEME, TYPO, attempt

from .desired_settings import ClusterSpec
from .fake_talosctl import FakeTalosctl
from .small_clusters import started

GOOD = ClusterSpec()
CHANGED = replace(GOOD, api_argument=1)
AUDIT = "k8s.RenderConfigsStaticPodController"
REGISTRIES = "files.CRIConfigController"
BACK_OFF = 60


@pytest.fixture
def life():
    return started(GOOD)


@pytest.fixture
def errors(life, monkeypatch):
    """Maps a controller of the first node to a function that returns its error, if any."""
    errors = {}
    server = life.world.server_named("demo-cp-1")
    good_config = server.config
    attempts = {}

    def log(_, address):
        if address != server.private:
            return ""
        time = life.world.now // BACK_OFF
        lines = []
        for controller, error in errors.items():
            # A controller that has failed reads no new config during its back-off.
            if not attempts.get((controller, time)):
                attempts[controller, time] = error(server.config != good_config)
            lines += attempt(controller, attempts[controller, time], time=time)
        return "\n".join(lines)

    monkeypatch.setattr(FakeTalosctl, "controller_log", log)
    return errors


def test_a_new_controller_error_fails_every_update_until_the_revert(life, errors):
    errors[AUDIT] = lambda is_changed: TYPO if is_changed else None

    for _ in range(2):
        assert TYPO in life.up(CHANGED).failures["cluster-cp-1"]

    assert life.up(GOOD).ok
    assert TYPO not in str(life.messages)


def test_an_existing_controller_error_does_not_block_a_revert(life, errors):
    errors[KUBELET] = lambda _: "older"
    errors[AUDIT] = lambda is_changed: TYPO if is_changed else None
    assert TYPO in life.up(CHANGED).failures["cluster-cp-1"]

    assert life.up(GOOD).ok
    assert "cannot apply the kubelet" in str(life.messages)


def test_a_node_is_not_restarted_with_a_config_that_it_cannot_boot(life, errors):
    errors[KUBELET] = lambda _: TYPO
    life.world.touched.clear()

    assert TYPO in life.up(replace(GOOD, talos=1)).failures["cluster-cp-1"]
    assert not life.world.touched


@pytest.mark.parametrize(
    ("controller", "warns"),
    [("runtime.KernelParamSpecController", True), ("k8s.KubeletStaticPodController", False)],
)
def test_errors_of_noncritical_controllers_do_not_stop_an_update(life, errors, controller, warns):
    errors[controller] = lambda is_changed: "no such file" if is_changed else None

    assert life.up(CHANGED).ok
    assert ("no such file" in str(life.messages)) == warns


@pytest.mark.parametrize(("controller", "error"), [(AUDIT, TYPO), (REGISTRIES, NO_SCHEME)])
def test_a_transient_controller_error_is_not_reported(life, errors, controller, error):
    failures = iter([error])
    errors[controller] = lambda is_changed: next(failures, None) if is_changed else None

    assert life.up(CHANGED).ok
    assert error not in str(life.messages)


def test_a_new_invalid_mirror_stops_the_update(life, errors):
    errors[REGISTRIES] = lambda is_changed: NO_SCHEME if is_changed else None

    assert NO_SCHEME in life.up(CHANGED).failures["cluster-cp-1"]
    assert life.up(GOOD).ok


def test_a_registry_error_stops_the_update_only_after_another_attempt():
    """An unhealthy node is checked without a wait, so the error can be from its previous config."""
    node = Mock()
    node.view.journal.old_failures = []
    node.machine.without_config = str
    node.machine.ask.side_effect = [
        "\n".join(attempt(REGISTRIES, NO_SCHEME, time=time)) for time in (0, BACK_OFF)
    ]
    effect = ConfigEffect(node)

    effect.poll()
    effect.refuse_caused()

    effect.poll()
    with pytest.raises(OxideError, match=NO_SCHEME):
        effect.refuse_caused()


@pytest.mark.parametrize("settings", [CHANGED, replace(GOOD, talos=1)])
def test_an_existing_invalid_mirror_only_warns(life, errors, settings):
    errors[REGISTRIES] = lambda _: NO_SCHEME

    assert life.up(settings).ok
    assert NO_SCHEME in str(life.messages)


def test_an_existing_invalid_mirror_only_warns_after_a_wait_for_another_controller(life, errors):
    errors[REGISTRIES] = lambda _: NO_SCHEME
    errors["runtime.KernelParamSpecController"] = lambda is_changed: is_changed and "no such file"

    assert life.up(CHANGED).ok
    assert NO_SCHEME in str(life.messages)


@pytest.mark.parametrize("is_old", [True, False])
def test_a_download_that_fails_differently_each_time_only_warns(life, errors, is_old):
    def error(is_changed):
        return f"error downloading at {life.world.now}" if is_old or is_changed else None

    errors["k8s.ExtraManifestController"] = error

    assert life.up(CHANGED).ok
    assert "error downloading" in str(life.messages)


def test_a_log_in_an_unknown_format_warns_and_does_not_block_an_upgrade(life, monkeypatch):
    monkeypatch.setattr(FakeTalosctl, "controller_log", lambda *_: JSON_LINE)

    assert life.up(replace(GOOD, talos=1)).ok
    assert "unknown format" in str(life.messages)
