"""Repeats the stop of `ApiGate` after a restore, because `--target` can skip that resource."""

import asyncio
from functools import cache

import pulumi

from oxide_components.clients.hetzner.account import Account
from oxide_components.common.mocked import is_offline
from oxide_components.engine.run import Run
from oxide_components.engine.wording import worded_for
from oxide_components.provider.bootstrap.api_gate import ApiGate, loss_refusal
from oxide_components.provider.bootstrap.api_gate_props import ApiGateProps
from oxide_components.provider.bootstrap.restore_label import last_restore


def unless_unsettled(
    gate: ApiGate, cluster_name: str, kubeconfig: pulumi.Output[str], account: Account
) -> pulumi.ResourceHookBinding:
    """Return a hook that stops the creation of objects while a restore has lost volumes."""

    async def refusal() -> str | None:
        text = await kubeconfig.future()
        if not text or is_offline():
            return None
        props = ApiGateProps(
            cluster_name=cluster_name,
            kubeconfig=text,
            refreshed_restores=await gate.refreshed_restores.future(),
            run=Run(account=account.with_environment()),
        )
        return await asyncio.to_thread(_refusal, props)

    @cache
    def shared_refusal() -> asyncio.Future[str | None]:
        return asyncio.ensure_future(refusal())

    async def check(_args: pulumi.ResourceHookArgs) -> None:
        if reason := await shared_refusal():
            raise pulumi.RunError(worded_for(gate, reason))

    name = f"{cluster_name}-{gate.pulumi_resource_name}-unless-unsettled"
    hook = pulumi.ResourceHook(name, check, pulumi.ResourceHookOptions(on_dry_run=True))
    return pulumi.ResourceHookBinding(before_create=[hook])


def _refusal(props: ApiGateProps) -> str | None:
    """An outage of Hetzner's API must not stop the applications of a cluster without a restore."""
    return None if last_restore(props) == props.refreshed_restores else loss_refusal(props)
