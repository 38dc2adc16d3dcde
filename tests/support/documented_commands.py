"""Classifies the manual's commands as run by test_create_and_scale.py, or skipped and why."""

import re
from collections.abc import Iterator

from tests.support import ROOT

_INLINE = re.compile(r"`((?:talosctl|kubectl|pulumi|helm|hcloud|bin/oxide|make|git) [^`]+)`")

RUN = re.compile(
    r'eval "\$\(bin/oxide access|bin/oxide (--version|access|config|diagnose|plan|status|volumes)|export HCLOUD_TOKEN='
    r"|talosctl -n \S+ (containers|dmesg|get|list|logs|read|reboot|service|version)\b"
    r"|talosctl -n \S+ etcd (alarm|defrag|members|snapshot|status)\b"
    r"|kubectl (-n \S+ )?(config|describe|drain|events|get|label|rollout|taint|uncordon)\b"
    r"|kubectl (-n \S+ )?(create|patch|delete (configmap|pv|serviceaccount))\b"
    r"|kubectl --kubeconfig \S+ config |\(umask 077 && (kubectl config view|talosctl -n \S+ read) "
    r"|pulumi (config|preview|stack|state unprotect|up --refresh)\b"
)
"""Commands that are safe to run on a running cluster."""

SETTING = re.compile(r"pulumi config (set|rm) [^&]+")
"""Commands that change a setting, which only the next preview validates."""

NOT_RUN = {
    r"pulumi (stack init prod$|up$|config set --secret hcloud:token)": "the fixture `stack` runs it",
    r".* pr-42\b": "soak_disposable_cluster.py::test_a_cluster_with_a_pvc_and_a_load_balancer_leaves_only_the_shared_image",
    r"pulumi (stack init|up --suppress-outputs|up --parallel)": "the fixture `stack` runs it with other arguments",
    r"talosctl -e 10\.|kubectl --server https://10\.": "it needs Tailscale's route to the private network",
    r"pulumi config set --path api\.access ": "test_private_access.py runs it with the lab's VPN",
    r"kubectl .* port-forward ": "the emulated pods serve nothing",
    r"kubectl .* snapshots\.k8up\.io": "the cluster does not have K8up",
    r"git (clone|pull|-C oxide pull)": "it lacks the repository's URL",
    r"cd prod ": "test_new_project.py::test_updating_a_project_changes_only_its_oxide_version",
    r"uvx |bin/oxide new |pulumi new$": "test_quick_start.py::test_oxide_new_asks_its_questions_and_prints_the_next_steps",
    r'(eval "\$\()?bin/oxide (completion|docs|schema)': "test_new_project.py::test_completion_docs_and_schema_work_as_documented",
    r"pulumi config set-all ": "test_quick_start.py types it, with the path of this clone",
    r"devcontainer ": "it needs Docker",
    r"talosctl rollback": "it follows a choice in the boot menu, which no node of the lab has",
    r"git rm": "it is for checkouts by Git for Windows",
    r"pulumi stack rm": "soak_leaving_oxide.py::test_a_cluster_outlives_its_stack",
    r"pulumi config set --path network\.id ": "it is for a new cluster, and this one has its own network",
    r"pulumi cancel": "it would end the run of a test",
    r"uv (add|run oxide init)": "test_existing_program.py::test_an_existing_program_gets_the_composed_cluster_of_the_readme",
    r'pulumi install|pulumi config set podCidr |eval "\$\(\.venv/bin/oxide ': "test_existing_program.py::test_a_fresh_clone_creates_a_cluster_as_documented",
    r'(LAB_NODES=real )?make |eval "\$\(make ': "it starts and stops the lab that tests run in",
    r"\.venv/bin/python -m lab rehearse": "test_rehearsal.py::test_the_rehearsal_names_the_pod_that_blocks_the_drain",
    r"pulumi stack change-secrets-provider": "the fixture `stack` runs it with another provider",
    r"pulumi login": "the lab has its own login",
    r"pulumi package add": "test_languages.py::test_the_yaml_example_creates_the_resources_of_a_python_program, with the entry that it adds",
    r"(age-keygen|aws|hcloud) ": "the lab lacks these tools",
    r"pulumi config set --path backup\.(ageKeyFile|restoreFrom s3:)": "test_restore.py::test_a_new_stack_continues_with_the_objects_of_a_cluster_whose_state_is_lost",
    r"kubectl .* create job ": "test_restore.py::test_scheduled_backups_can_be_enabled_on_a_running_cluster",
    r"talosctl (bootstrap|etcd snapshot$|health$|rotate-ca|upgrade|validate$)|kubectl (top|patch$)|pulumi (config set( --secret)?|up --plan)$": "only the name of a command",
    r"helm upgrade --install cert-manager|kubectl (apply|delete) -f app\.yaml|kubectl (get gateway|describe challenges)|pulumi config set --path cilium\.gatewayApi true": "test_addons.py::test_the_first_app_tutorial_works_as_printed",
    r"kubectl .* debug |kubectl edit |talosctl .* dashboard": "it is interactive",
    r"talosctl -n NODE (containers|logs) ": "test_create_and_scale.py::test_a_log_is_read_through_talos_as_documented",
    r"kubectl (.* )?logs\b": "kwok's pods have no logs",
    r"bin/oxide secrets --volumes": "test_addons.py::test_a_destroy_keeps_volumes_and_only_protected_or_foreign_load_balancers",
    r"kubectl -n NAMESPACE delete pv/": "the cluster has no PVC",
    r"kubectl delete pods -A ": "it is for a node without a Node object",
    r"kubectl delete node": "the node registers again with its next boot only",
    r"talosctl .* (config new|list /var/log)\b": "test_real_nodes.py::test_the_documented_talosctl_commands_succeed",
    r"pulumi refresh --preview-only": "it conflicts with PULUMI_SKIP_CONFIRMATIONS, which the other commands need",
    r"pulumi config set --path addons\.": "test_addons.py::test_add_ons_work, with charts that can be had",
    r"pulumi config set --path 'workerPools\[0\]": "test_autoscaler.py::test_pending_pods_scale_the_pool_up_from_zero",
    r"pulumi up .*cloud-cleanup": "test_addons.py::test_a_dead_cluster_refuses_to_disable_add_ons_but_honors_delete_volumes",
    r"pulumi up .*Firewall": "test_targeted_updates.py::test_an_update_changes_only_its_target_and_keeps_the_outputs",
    r"pulumi up .*Kubeconfig": "test_create_and_scale.py::test_replacing_the_kubeconfig_changes_no_server_or_node",
    r"bin/oxide replace \S+ --new-address": "soak_blocked_address.py::test_a_blocked_worker_of_a_running_cluster_gets_a_new_ip_address",
    r"bin/oxide firewall": "test_ci_jobs.py::test_the_advice_for_a_new_admin_ip_opens_and_closes_the_firewall",
    r"bin/oxide verify": "test_real_nodes.py::test_verify_passes",
    r"bin/oxide replace": "soak_replace.py::test_a_worker_is_rebuilt_within_the_pdb",
    r"pulumi up --replace$": "test_node_removal.py::test_a_broken_control_plane_is_replaced_and_joins_the_same_cluster",
    r"pulumi state delete": "test_manual_changes.py::test_servers_that_a_user_took_out_of_the_state_are_adopted",
    r"pulumi destroy": "test_create_and_scale.py::test_destroy_without_any_flag_leaves_nothing_at_hetzner",
    r"pulumi refresh$": "test_create_and_scale.py::test_a_refresh_finds_no_drift_and_a_second_up_changes_nothing",
    r"pulumi refresh --target '\*\*hcloud:index/\*": "soak_lost_servers.py::test_the_advised_refresh_unblocks_the_destroy_of_an_old_releases_stack",
    r"pulumi refresh --target": "test_restore.py::test_control_planes_that_are_gone_come_back_with_the_objects_of_the_snapshot",
    r"pulumi up (--exclude|--refresh --target) ": "soak_restore.py::test_any_program_restores_a_snapshot_that_is_older_than_the_addons",
    r"talosctl .* reset ": "test_restore.py::test_wiped_control_planes_get_the_objects_of_the_snapshot_and_keep_their_servers",
    r"pulumi up --target '\*\*::NAME'": "soak_applications.py::test_the_advised_replica_unblocks_a_drain",
    r"PULUMI_K8S_UPSERT|kubectl .* owner=helm": "soak_applications.py::test_a_killed_creation_is_adopted",
    r"kubectl .* annotate daemonset ": "soak_rollouts.py::test_the_manual_finds_and_unblocks_a_dead_webhook",
    r"helm repo update": "the lab's Helm has no repositories",
    r"helm .* history ": "test_interruptions.py::test_helm_shows_the_history_as_documented",
    r"helm .* rollback ": "test_interruptions.py::test_helm_can_roll_back_to_the_previous_revision",
    r"bin/oxide secrets|age |pulumi config set .*secretsFile": "test_restore.py::test_a_new_stack_continues_with_the_objects_of_a_cluster_whose_state_is_lost",
    r"bin/oxide move-in": "test_move_in.py::test_a_cluster_moves_in_with_all_its_objects",
    r"bin/oxide reconnect": "test_restore.py::test_the_documented_commands_after_a_restore_reboot_the_worker_once",
    r"bin/oxide volumes delete": "test_addons.py::test_the_printed_commands_bring_a_released_volume_back_or_delete_it",
    r"bin/oxide recover": "test_killed_engine.py::test_a_replacement_that_was_killed_is_finished",
}
"""
Skipped commands, with the reason or a test of a similar command. These patterns take precedence.
"""


def documented() -> dict[str, str]:
    """Every command, and its first location."""
    locations: dict[str, str] = {}
    documents = sorted((ROOT / "docs").glob("*.md"))
    for file in (ROOT / "README.md", ROOT / "SECURITY.md", *documents):
        for number, command in commands_in(file.read_text()):
            # Drop the `pulumi up` that follows most settings; it counts as a separate command.
            first = re.sub(r" && pulumi up( --suppress-outputs)?$", "", command)
            locations.setdefault(first, f"{file.relative_to(ROOT)}:{number}")
    return locations


def runnable() -> dict[str, str]:
    """The commands that test_create_and_scale.py runs as printed, and their locations."""
    return {
        command: location
        for command, location in documented().items()
        if not any(re.match(pattern, command) for pattern in NOT_RUN)
    }


def run_order(command: str) -> int:
    """
    The order in which to run the commands. Checks of the cluster come first, because they report
    the nodes and pods that other commands restart. Settings and the PV's deletion come late,
    followed by the preview that validates the settings.
    """
    if re.match(r"bin/oxide (config|diagnose|plan|status)|pulumi (refresh|up)", command):
        return 0
    if SETTING.fullmatch(command) or command.startswith("kubectl delete pv "):
        return 2
    return 3 if command == "pulumi preview" else 1


def commands_in(text: str) -> Iterator[tuple[int, str]]:
    fence = None
    lines = enumerate(text.splitlines(), 1)
    for number, first_line in lines:
        line = first_line
        while line.endswith(" \\"):
            line = line.removesuffix("\\") + next(lines)[1].lstrip()
        if line.lstrip().startswith("```"):
            fence = line.lstrip()[3:] if fence is None else None
        elif fence and line.startswith("#!"):
            fence = "the text of a script, which nobody types"
        elif fence in ("bash", "sh", "shell") or (fence is None and line.startswith("    ")):
            yield number, line.strip()
        elif fence is None:
            yield from ((number, command) for command in _INLINE.findall(line))
