"""The metadata policy covers exactly the pods outside its exceptions."""

from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from oxide_components.cluster.addons.metadata_policy import metadata_rules

NAMESPACE = "k8s:io.kubernetes.pod.namespace"
IS_POD = {"key": NAMESPACE, "operator": "Exists"}


def test_without_exceptions_the_policy_covers_every_pod() -> None:
    (rule,) = metadata_rules()
    assert rule["endpointSelector"] == {"matchExpressions": [IS_POD]}
    assert rule["egressDeny"] == [{"toCIDR": ["169.254.169.254/32"]}]
    assert rule["enableDefaultDeny"] == {"egress": False, "ingress": False}


def test_namespace_exceptions_share_one_rule() -> None:
    (rule,) = metadata_rules([{"namespace": "a"}, {"namespace": "b"}])
    assert rule["endpointSelector"] == {
        "matchExpressions": [
            IS_POD,
            {"key": NAMESPACE, "operator": "NotIn", "values": ["a", "b"]},
        ]
    }


def test_a_label_exception_gets_a_rule_for_the_label_and_one_for_the_namespace() -> None:
    rules = metadata_rules([{"namespace": "a", "labels": {"app": "csi"}}])
    assert [rule["endpointSelector"]["matchExpressions"] for rule in rules] == [
        [IS_POD, {"key": "k8s:app", "operator": "NotIn", "values": ["csi"]}],
        [IS_POD, {"key": NAMESPACE, "operator": "NotIn", "values": ["a"]}],
    ]


names = st.sampled_from(["a", "b", "c"])
label_sets = st.dictionaries(st.sampled_from(["app", "tier"]), names, max_size=2)
exceptions = st.lists(st.fixed_dictionaries({"namespace": names, "labels": label_sets}), max_size=4)


@given(exceptions, names, label_sets)
def test_the_policy_covers_exactly_the_pods_outside_all_exceptions(
    excepted: list[dict[str, Any]], namespace: str, labels: dict[str, str]
) -> None:
    rules = metadata_rules(excepted)
    pod = {NAMESPACE: namespace, **{f"k8s:{key}": value for key, value in labels.items()}}

    allowed = any(
        access["namespace"] == namespace and access["labels"].items() <= labels.items()
        for access in excepted
    )
    assert _covers(rules, pod) is not allowed
    assert not _covers(rules, {"reserved:ingress": ""}), "the Gateway's Envoy is no pod"


def _covers(rules: list[dict[str, Any]], endpoint: dict[str, str]) -> bool:
    """Whether one of the rules selects an endpoint with these labels."""
    return any(
        all(
            expression["key"] in endpoint
            if expression["operator"] == "Exists"
            else endpoint.get(expression["key"]) not in expression["values"]
            for expression in rule["endpointSelector"]["matchExpressions"]
        )
        for rule in rules
    )
