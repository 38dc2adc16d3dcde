"""
Updates a stack whose program has a Kubernetes provider that cannot reach the cluster.

Such a provider fails a refresh. If it renders a chart, it also fails every preview and update.
"""

from typing import Final

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT
from oxide_components.clients.kubernetes.kubeconfig import credentials, is_for_cluster
from oxide_components.clients.pulumi_errors import is_aborted_program, is_unreachable_cluster
from oxide_components.cluster.state.clusters import apis_of
from oxide_components.cluster.state.preview import Preview
from oxide_components.cluster.state.records import KubernetesProviderRecord
from oxide_components.cluster.state.state import State
from oxide_components.commands.plan.preview import next_run
from oxide_components.commands.state.stack import PulumiCli, exported, is_confirmed
from oxide_components.common.process.progress import comes_true
from oxide_components.errors import OxideError

from .partial_preview import excluded_patterns, partial_plan

_HEALTH_CHECK_TIMEOUT: Final = 30.0
"""Seconds after a repair until the API load balancer forwards to its targets."""


def provider_errors(state: State) -> list[str]:
    """Return an error for each API address that is down, and on which a refresh would fail."""
    providers = state.of(KubernetesProviderRecord)
    kubeconfigs = [provider.kubeconfig for provider in providers if not provider.skips_unreachable]
    errors = []
    for name, api in apis_of(state, QUICK_API_TIMEOUT):
        own = [credentials(text) for text in kubeconfigs if is_for_cluster(text, name)]
        for server in sorted({access.servers[0] for access in own}):
            if reason := api.not_ready_reason(server):
                errors.append(f"{server}: {reason}")
    return errors


def fails_only_at_charts(preview: Preview) -> bool:
    """Return whether the preview fails only because a chart or lookup cannot reach the cluster."""
    errors = [error for error in preview.refusals if not is_aborted_program(error)]
    return bool(errors) and all(map(is_unreachable_cluster, errors))


def update_during_outage(pulumi: PulumiCli, *, confirmed: bool) -> int:
    """Update the stack, in two steps if a chart fails the preview. Return the exit code."""
    print("Previewing update, to see whether it needs the Kubernetes API", flush=True)
    preview = next_run(pulumi)
    if fails_only_at_charts(preview):
        excludes = excluded_patterns(preview, exported(pulumi))
        print(partial_plan(preview, excludes), flush=True)
        if not confirmed and not is_confirmed("up"):
            return 1
        # This can fail at the chart after the repair: a provider connects only once in a run.
        pulumi.show("up", "--yes", "--skip-preview", *(f"--exclude={urn}" for urn in excludes))
        if pulumi.was_interrupted:
            return 1
        _wait_for_providers(exported(pulumi, "--show-secrets"))
    yes = ["--yes"] if confirmed else []
    return pulumi.show("up", *yes)


def _wait_for_providers(state: State) -> None:
    if not comes_true(lambda: not provider_errors(state), _HEALTH_CHECK_TIMEOUT, interval=2):
        raise OxideError(
            "The first update has not restored the Kubernetes API. Fix its errors above, or follow "
            "`oxide diagnose`. If a chart has stopped the update early, make it depend on the "
            "cluster. Then run `oxide recover`"
        )
