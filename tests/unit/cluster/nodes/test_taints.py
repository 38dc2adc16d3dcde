"""Oxide replaces its own taints on a worker, keeps all others, and loses no concurrent change."""

import time
from typing import Any

import pytest
import yaml

from oxide_components.clients.kubernetes.api import ApiUnavailableError
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.cluster.nodes import taints
from oxide_components.common.process import progress
from oxide_components.errors import OxideError
from tests.support.fakes.clock import Clock

FOREIGN = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}


class _Api:
    """One Node object whose resourceVersion increases with every change."""

    def __init__(self, *present: dict[str, str]) -> None:
        self.taints: list[dict[str, str]] = list(present)
        self.version = 1
        self.concurrent_taints: list[dict[str, str]] = []
        self.exists = True
        self.patches = 0

    def node(self, name: str) -> KubeNode | None:
        if not self.exists:
            return None
        node = {
            "metadata": {"name": name, "resourceVersion": str(self.version)},
            "spec": {"taints": list(self.taints)} if self.taints else {},
        }
        if self.concurrent_taints:
            self.taints.append(self.concurrent_taints.pop())
            self.version += 1
        return KubeNode(node)

    def patch_node(self, name: str, patch: dict[str, Any]) -> bool:
        self.patches += 1
        if patch["metadata"]["resourceVersion"] != str(self.version):
            raise ApiUnavailableError(f"PATCH node {name}: the object has been modified")
        self.taints = patch["spec"]["taints"]
        self.version += 1
        return True


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = Clock()
    monkeypatch.setattr(time, "sleep", clock.sleep)
    monkeypatch.setattr(time, "monotonic", lambda: clock.now)


def _taint(key: str, value: str = "", effect: str = "NoSchedule") -> dict[str, str]:
    return {"key": key, "value": value, "effect": effect}


def _config(*wanted: dict[str, str]) -> str:
    kubelet = {"extraConfig": {"registerWithTaints": list(wanted)}}
    return str(yaml.safe_dump({"machine": {"kubelet": kubelet}}))


def _replace(api: _Api, before: list[str], after: str) -> None:
    node_api: Any = api
    taints.replace(node_api, "demo-worker-1", None, before=before, after=after)


def test_oxides_taints_are_replaced_and_foreign_taints_are_kept() -> None:
    api = _Api(FOREIGN, _taint("old"), _taint("kept", "1"))
    _replace(
        api,
        [_config(_taint("old"), _taint("kept", "1"))],
        _config(_taint("kept", "2"), _taint("new")),
    )

    assert api.taints == [FOREIGN, _taint("kept", "2"), _taint("new")]


def test_the_last_taint_can_be_removed() -> None:
    api = _Api(_taint("old"))
    _replace(api, [_config(_taint("old"))], _config())

    assert api.taints == []


def test_an_existing_taint_is_overwritten_and_not_duplicated() -> None:
    api = _Api(_taint("new", "of somebody"))
    _replace(api, [_config()], _config(_taint("new", "ours")))

    assert api.taints == [_taint("new", "ours")]


def test_the_same_key_with_another_effect_is_another_taint() -> None:
    foreign = _taint("key", effect="NoExecute")
    api = _Api(foreign, _taint("key"))
    _replace(api, [_config(_taint("key"))], _config())

    assert api.taints == [foreign]


def test_unchanged_taints_make_no_call() -> None:
    api = _Api()
    both = [_taint("a"), _taint("b")]
    _replace(api, [_config(*both)], _config(*reversed(both)))

    assert api.patches == 0


def test_taints_of_an_earlier_server_are_set_again_although_the_config_has_not_changed() -> None:
    api: Any = _Api(_taint("of-the-old-server"))
    same = _config(_taint("ours"))
    taints.replace(api, "demo-worker-1", None, before=[same], after=same, certain=False)

    assert _taint("ours") in api.taints


def test_taints_of_all_earlier_configs_are_removed() -> None:
    api = _Api(_taint("failed"))
    _replace(api, [_config(_taint("live")), _config(_taint("failed"))], _config(_taint("live")))

    assert api.taints == [_taint("live")]


def test_concurrently_added_taints_are_kept() -> None:
    api = _Api(_taint("old"))
    api.concurrent_taints = [FOREIGN, _taint("other")]
    _replace(api, [_config(_taint("old"))], _config(_taint("new")))

    assert api.taints == [_taint("other"), FOREIGN, _taint("new")]
    assert api.patches == 3


def test_endless_patch_conflicts_end_in_a_timeout() -> None:
    api = _Api()
    api.concurrent_taints = [_taint(f"other-{i}") for i in range(500)]

    with pytest.raises(OxideError, match=r"taints of demo-worker-1 after 60 s: .*modified"):
        _replace(api, [_config()], _config(_taint("new")))

    assert 1 < api.patches < 100


def test_ctrl_c_ends_the_attempts(monkeypatch: pytest.MonkeyPatch) -> None:
    api = _Api()
    api.concurrent_taints = [_taint(f"other-{i}") for i in range(50)]
    monkeypatch.setattr(progress, "is_interrupted", lambda: api.patches > 0)

    with pytest.raises(
        OxideError, match="interrupted while waiting for the taints of demo-worker-1"
    ):
        _replace(api, [_config()], _config(_taint("new")))

    assert api.patches == 1


def test_a_deleted_node_is_not_patched() -> None:
    api = _Api()
    api.exists = False
    _replace(api, [_config(_taint("old"))], _config())

    assert api.patches == 0
