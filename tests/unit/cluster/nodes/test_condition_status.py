"""The entries of `rollout.waitFor`: how they are read, and which objects satisfy them."""

import json
from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.cluster.nodes.condition_status import unmet_conditions
from oxide_components.common.formats.json_path import normalised, values_at
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.stack_values import raw

OBJECT = {
    "metadata": {"name": "db", "namespace": "shop", "generation": 2, "labels": {"a.io/b": "c"}},
    "status": {
        "replicas": 3,
        "ready": True,
        "conditions": [{"type": "Ready", "status": "True"}, {"type": "Full", "status": "False"}],
    },
}
READY = '{.status.conditions[?(@.type=="Ready")].status}'


@pytest.mark.parametrize(
    ("path", "values"),
    [
        ("{.status.replicas}", ["3"]),
        ("status.ready", ["true"]),
        ("$.status.conditions[-1].type", ["Full"]),
        (".status.conditions[*].status", ["True", "False"]),
        (READY, ["True"]),
        (".status.conditions[?(@.type != 'Ready')].type", ["Full"]),
        (r".metadata.labels.a\.io/b", ["c"]),
        (".metadata.labels['a.io/b']", ["c"]),
        (".status.conditions[2].type", []),
        (".status.replicas.more", []),
    ],
)
def test_json_paths_select_what_kubectl_selects(path: str, values: list[str]) -> None:
    assert values_at(OBJECT, normalised(path) or "") == values


def _config(entry: dict[str, Any], **rollout: Any) -> ClusterConfig:
    condition = {"resource": "statefulsets", "jsonPath": READY, "value": True, **entry}
    return ClusterConfig.parse(raw({"rollout": {"waitFor": [condition], **rollout}}))


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ({"resource": None}, r"waitFor\[0\].resource.* is missing"),
        ({"value": None}, r"waitFor\[0\].value.* is missing"),
        ({"jsonPath": None}, r"waitFor\[0\].jsonPath.* is missing"),
        ({"resource": "statefulset/db"}, "select objects with name or selector"),
        ({"name": "a,b"}, "write one name"),
        ({"jsonPath": "{..phase}"}, "is not a supported JSONPath"),
        ({"jsonPath": "{.status.phase}=Running"}, "is not a supported JSONPath"),
        ({"jsonPath": "{.items[0].status}"}, "applies it to each object"),
        ({"timeout": 0}, "is less than 1"),
    ],
)
def test_bad_entries_are_rejected(entry: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        _config(entry)


def test_several_workers_at_a_time_get_a_warning() -> None:
    assert not any("waitFor" in warning for warning in _config({}).warnings)
    assert any("waitFor" in warning for warning in _config({}, maxUnavailable=2).warnings)


def _group(name: str) -> dict[str, Any]:
    version = {"groupVersion": f"{name}/v1"}
    return {"name": name, "preferredVersion": version, "versions": [version]}


class Api(KubernetesApi):
    """A cluster with one StatefulSet and one Secret, whose metrics API is down."""

    def __init__(self, status: dict[str, Any] | None = None) -> None:
        self.stateful_set = {**OBJECT, "status": {**OBJECT["status"], **(status or {})}}  # type: ignore[dict-item]

    def request(self, _method: str, path: str, *_: Any, **__: Any) -> tuple[int, bytes]:  # type: ignore[override]
        sets = {"name": "statefulsets", "kind": "StatefulSet", "namespaced": True}
        selected = "labelSelector=app%3Ddb&fieldSelector=metadata.name%3Ddb"
        answers = {
            "/apis": {"groups": [_group("metrics.k8s.io"), _group("apps")]},
            "/api/v1": {"resources": [{"name": "secrets", "kind": "Secret", "namespaced": True}]},
            "/api/v1/secrets": {"items": [{**OBJECT, "data": {"key": "planted"}}]},
            "/apis/apps/v1": {
                "resources": [
                    {**sets, "name": "statefulsets/status"},
                    {**sets, "shortNames": ["sts"]},
                ]
            },
            "/apis/apps/v1/statefulsets": {"items": [self.stateful_set]},
            f"/apis/apps/v1/namespaces/shop/statefulsets?{selected}": {
                "items": [self.stateful_set]
            },
        }
        if "metrics" in path:
            return 503, b"{}"
        if "%28" in path:
            return 400, b'{"message": "unable to parse requirement"}'
        return 200, json.dumps(answers.get(path, {"items": []})).encode()


@pytest.mark.parametrize(
    ("entry", "status", "reason"),
    [
        ({}, {}, None),
        ({"resource": "sts"}, {}, None),
        ({"resource": "StatefulSet.apps"}, {}, None),
        ({"namespace": "shop", "name": "db", "selector": "app=db"}, {}, None),
        ({"jsonPath": ".status.replicas", "value": 3}, {}, None),
        ({"jsonPath": ".status.replicas", "value": 2, "otherValues": [3]}, {}, None),
        ({"jsonPath": ".status.conditions[*].status"}, {}, "shop/db has False"),
        ({}, {"conditions": []}, "shop/db lacks the field"),
        ({}, {"observedGeneration": 1}, "shop/db has an outdated status"),
        ({}, {"observedGeneration": 2}, None),
        ({"selector": "app=bd"}, {}, "no statefulsets match app=bd"),
        ({"selector": "app in ("}, {}, "unable to parse requirement"),
        ({"resource": "volumes.longhorn.io"}, {}, "no resource type volumes.longhorn.io"),
        ({"resource": "secret", "jsonPath": ".data.key"}, {}, "shop/db has a different value"),
    ],
)
def test_a_condition_holds_if_objects_match_and_all_have_the_value(
    entry: dict[str, Any], status: dict[str, Any], reason: str | None
) -> None:
    lines = unmet_conditions(Api(status), _config(entry).rollout.wait_for)

    assert [line.endswith(reason or "") for line in lines] == ([True] if reason else [])


def test_an_api_that_is_down_is_not_taken_for_a_typo() -> None:
    with pytest.raises(ApiUnavailableError, match="503"):
        unmet_conditions(Api(), _config({"resource": "pods.metrics.k8s.io"}).rollout.wait_for)
