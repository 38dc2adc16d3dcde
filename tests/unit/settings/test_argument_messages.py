"""Messages name the arguments of a program, and not the settings of a stack."""

import re
from contextlib import suppress

import pytest

from oxide_components.errors import ConfigError, Problem
from oxide_components.settings.argument_messages import for_program, with_arguments
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY
from tests.support.bad_settings import BAD
from tests.support.stack_values import raw

UNCHANGED = (
    'the pod "podCidr" of cluster.clusterName has maxUnavailable 0 in its location; see '
    "docs/talos.md and workers.yaml, or run `pulumi config set --secret hcloud:token`"
)


@pytest.mark.parametrize(
    ("form", "message", "expected"),
    [
        ("cluster", "oxide:podCidr: x cannot become y", "Cluster:pod_cidr: x cannot become y"),
        ("composed", "oxide:network.id: 1 cannot", "Network:network_id: 1 cannot"),
        ("composed", "oxide:location: nbg1 cannot", "ControlPlane:location: nbg1 cannot"),
        (
            "composed",
            "oxide:workerPools[1].configPatches[0]: x",
            "WorkerPool #2:config_patches[0]: x",
        ),
        ("schema", "oxide:podCidr: x", "Cluster:podCidr: x"),
        ("cluster", "correct cilium.values.routingMode", "correct cilium.values.routingMode"),
        ("composed", "set workerServerType", "set WorkerPool's server_type"),
        ("pool", "add it to rollout.skipNodes", "add it to skip_nodes"),
        (
            "composed",
            "Run `pulumi config set talosVersion v1.14.9`",
            "Set Image's talos_version to v1.14.9",
        ),
        (
            "schema",
            "first, run `pulumi config set --path credentials.generation 2`",
            "first, set credentials.generation to 2",
        ),
        (
            "cluster",
            "it is no longer needed: `pulumi config rm --path backup.restoreFrom`",
            "it is no longer needed: remove backup.restore_from",
        ),
        (
            "composed",
            "or: `pulumi config set --path 'adminCidrs[0]' <address>/32`",
            "or: set Firewall's admin_cidrs[0] to <address>/32",
        ),
        ("stack", "Run `pulumi config set podCidr x`", "Run `pulumi config set podCidr x`"),
        *((form, UNCHANGED, UNCHANGED) for form in ("cluster", "composed", "schema")),
    ],
)
def test_a_message_of_the_plugin_is_reworded(form, message: str, expected: str) -> None:
    assert with_arguments(message, form) == expected


def test_no_problem_names_a_setting_or_a_config_command() -> None:
    problems: list[Problem] = []
    for bad in BAD:
        with suppress(ConfigError):
            ClusterConfig.parse(raw(bad.values), told=lambda one: problems.append(one) or one)
    keys = [key for key in SETTINGS_BY_KEY if not key.islower() and key != "controlPlanes"]
    wrong = re.compile(rf"pulumi config|(?<![\w.])({'|'.join(keys)})\b")
    reworded = [for_program(one, form) for one in problems for form in ("cluster", "composed")]

    assert len(problems) > 300
    assert [one.text() for one in reworded if wrong.search(f"{one.reason}; {one.fix}")] == []
