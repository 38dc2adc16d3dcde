"""Messages name the arguments of a program, and not the settings of a stack."""

import re
from contextlib import suppress

import pytest

from oxide_components.errors import ConfigError, Problem
from oxide_components.settings.argument_messages import for_program, with_arguments
from oxide_components.settings.checks.upgrade_steps import kubernetes_step_problem
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.component_arguments import POOL_SETTINGS, all_arguments
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY
from tests.support.bad_settings import BAD
from tests.support.fakes.commands.surveyed_cluster import SurveyedCluster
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
            "WorkerPool#2:config_patches[0]: x",
        ),
        ("schema", "oxide:podCidr: x", "Cluster:podCidr: x"),
        ("cluster", "correct cilium.values.routingMode", "correct cilium.values.routingMode"),
        ("composed", "cilium.values.routingMode", "CiliumRelease.values.routingMode"),
        ("composed", "set workerServerType", "set WorkerPool.server_type"),
        ("pool", "add it to rollout.skipNodes", "add it to skip_nodes"),
        (
            "composed",
            "Run `pulumi config set talosVersion v1.14.9`",
            "Set talos_version to v1.14.9",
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
            "or: set Firewall.admin_cidrs[0] to <address>/32",
        ),
        ("composed", "use a different clusterName.", "use a different ControlPlane.cluster_name."),
        ("composed", "the cluster's workerPools", "the cluster's WorkerPools"),
        ("composed", "a lower workerPools[1].count", "a lower WorkerPool#2.count"),
        (
            "composed",
            "run `pulumi config set adminCidrs '[\"current\"]'`, then `pulumi up`",
            'set Firewall.admin_cidrs to ["current"], then run `pulumi up`',
        ),
        (
            "cluster",
            kubernetes_step_problem("1.36.8", "1.35.4"),
            "Kubernetes 1.36.8 cannot be downgraded to 1.35.4, an older minor version; set "
            "kubernetes_version to 1.36.8 to stay at 1.36, or restore a snapshot into a new cluster (docs/restore.md#restoring-into-a-new-stack)",
        ),
        ("stack", "Run `pulumi config set podCidr x`", "Run `pulumi config set podCidr x`"),
        *((form, UNCHANGED, UNCHANGED) for form in ("cluster", "composed", "schema")),
    ],
)
def test_a_message_of_the_plugin_is_reworded(form, message: str, expected: str) -> None:
    assert with_arguments(message, form) == expected


def test_each_setting_becomes_one_word_so_that_it_fits_any_sentence() -> None:
    for path in (*POOL_SETTINGS, *(argument.path for argument in all_arguments())):
        assert re.fullmatch(r"a new [\w.]+", with_arguments(f"a new {path}", "composed"))


def test_diagnose_names_the_arguments_of_a_composed_cluster(demo: SurveyedCluster) -> None:
    demo.record("pulumi:providers:oxide", "own", settings_form="composed")
    demo.resource("Roster", "roster")["provider"] = f"{demo.resources[-1]['urn']}::1"
    demo.own_address = "198.51.100.9"
    demo.close_firewall()

    _, report = demo.run("diagnose")

    assert 'set Firewall.admin_cidrs to ["203.0.113.7/32", "198.51.100.9/32"]' in report
    assert "set ControlPlane.deletion_protection to true and run `pulumi up`" in report
    assert "pulumi config" not in report


@pytest.mark.slow
def test_no_problem_names_a_setting_or_a_config_command() -> None:
    problems: list[Problem] = []
    for bad in BAD:
        with suppress(ConfigError):
            ClusterConfig.parse(
                raw(bad.values), told=lambda problem: problems.append(problem) or problem
            )
    keys = [key for key in SETTINGS_BY_KEY if not key.islower() and key != "controlPlanes"]
    stack_wording = re.compile(rf"pulumi config|(?<![\w.])({'|'.join(keys)})\b")
    reworded = [
        for_program(problem, form) for problem in problems for form in ("cluster", "composed")
    ]

    assert len(problems) > 300
    assert [
        problem.text()
        for problem in reworded
        if stack_wording.search(f"{problem.reason}; {problem.fix}")
    ] == []
