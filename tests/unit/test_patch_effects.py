"""What a node loses or ignores of its machine config, in documents that the Talos provider cannot read yet."""

from typing import Any

import pytest

from oxide_components.settings.checks.machine_config_patches import ineffective


@pytest.mark.parametrize(
    ("document", "path"),
    [
        (
            {"kind": "KubeNodeConfig", "labels": {"node-role.kubernetes.io/db": ""}},
            "labels[node-role.kubernetes.io/db]",
        ),
        ({"kind": "KubeNodeConfig", "taints": {"a": "b:NoSchedule"}}, "taints[a]"),
        (
            {"kind": "KubeletConfig", "extraArgs": {"node-labels": ["a=b", "k8s.io/c=d"]}},
            "extraArgs.node-labels[k8s.io/c]",
        ),
    ],
)
def test_the_documents_of_talos_1_14_are_held_to_the_same_rules(
    document: dict[str, Any], path: str
) -> None:
    assert [problem.setting for problem in ineffective(document, worker=True)] == [path]
