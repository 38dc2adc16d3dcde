"""A cluster's identity whose machine configs the lab's talosctl validates."""

from pathlib import Path
from typing import Any

import pytest

from lab import paths
from oxide_components.clients.talos import talosctl
from oxide_components.cluster.machine_config import config_validation
from oxide_components.components.assembly import resource_args
from oxide_components.engine.properties import dump
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.safe_defaults import choices
from tests.support.fakes.pulumi.engine import Engine, FailedError
from tests.support.stack_values import raw


def identity_inputs(config: ClusterConfig) -> dict[str, Any]:
    props = resource_args.identity(config, resource_args.profiles(config))
    return {**dump(props), "choices": choices(config)}


class Stack:
    """The identity of one cluster through several runs."""

    def __init__(self, calls: Path) -> None:
        self.engine = Engine(ClusterIdentity)
        self._calls = calls
        self.warnings: list[str] = []

    def up(self, settings: dict[str, Any], secret_keys: tuple[str, ...] = ()) -> list[str]:
        """Run with these settings; returns the first word of each call of talosctl."""
        self._calls.write_text("")
        self.warnings.clear()
        self.engine.up(self.inputs(settings, secret_keys))
        return self._calls.read_text().split()

    def rejection(self, settings: dict[str, Any], secret_keys: tuple[str, ...] = ()) -> str:
        with pytest.raises(FailedError) as raised:
            self.up(settings, secret_keys)
        return str(raised.value)

    def created_by_earlier_release(self, settings: dict[str, Any]) -> None:
        inputs = {**self.inputs(settings), "node_profiles": ""}
        self.engine.up(inputs)

    @staticmethod
    def inputs(settings: dict[str, Any], secret_keys: tuple[str, ...] = ()) -> dict[str, Any]:
        values = raw({"adminCidrs": ["203.0.113.7/32"], **settings})
        with pytest.MonkeyPatch.context() as patch:
            # Simulate a running cluster, for which possibly existing values only cause warnings.
            patch.setattr(
                "oxide_components.settings.parsing.report.Report.problems",
                lambda *_, **__: ([], []),
            )
            return identity_inputs(ClusterConfig.parse(values, secret_keys=secret_keys))


@pytest.fixture
def stack(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    calls = tmp_path / "calls"
    wrapper = tmp_path / "talosctl"
    wrapper.write_text(f'#!/bin/sh\necho "$1" >>"{calls}"\nexec "{paths.BIN}/talosctl" "$@"\n')
    wrapper.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))
    stack = Stack(calls)
    monkeypatch.setattr(
        config_validation, "log_warning", lambda _, text: stack.warnings.append(text)
    )
    talosctl.client_problem.cache_clear()
    yield stack
    talosctl.client_problem.cache_clear()
