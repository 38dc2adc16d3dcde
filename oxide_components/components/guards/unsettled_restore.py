"""
Repeats the stop of `ApiGate` after a restore, because `--target` can skip that resource.

Once that stop has ended, it still refuses each object whose old volume waits for it in vain.
The same hook has the warnings of `EmptyClaims`.
"""

import asyncio
from collections.abc import Callable
from functools import cache

import pulumi

from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.bootstrap.restore_label import last_restore
from oxide_components.cluster.storage.new_objects import NewObject, look_up_old_volumes
from oxide_components.cluster.storage.restore_stop import restore_refusal
from oxide_components.cluster.storage.waiting_volumes import WaitingVolume, waiting_volumes
from oxide_components.common.mocked import is_offline
from oxide_components.engine.run import Run
from oxide_components.engine.wording import worded_for
from oxide_components.errors import OxideError
from oxide_components.provider.bootstrap.api_gate import ApiGate

from .empty_claims import EmptyClaims
from .new_claims import Refusal, claim_refusal


def unless_unsettled(
    gate: ApiGate, cluster_name: str, kubeconfig: pulumi.Output[str], account: Account
) -> pulumi.ResourceHookBinding:
    """Return a hook that stops the creation of objects while a restore has lost volumes."""

    async def looked_up[Result](lookup: Callable[[ApiGateProps], Result]) -> Result | None:
        text = await kubeconfig.future()
        if not text or is_offline():
            return None
        props = ApiGateProps(
            cluster_name=cluster_name,
            kubeconfig=text,
            refreshed_restores=await gate.refreshed_restores.future(),
            run=Run(account=account.with_environment()),
        )
        return await asyncio.to_thread(lookup, props)

    @cache
    def shared_refusal() -> asyncio.Future[str | None]:
        return asyncio.ensure_future(looked_up(_refusal))

    @cache
    def shared_volumes() -> asyncio.Future[list[WaitingVolume] | None]:
        return asyncio.ensure_future(looked_up(_waiting_volumes))

    empty_claims = EmptyClaims(gate, cluster_name, lambda: looked_up(look_up_old_volumes))

    async def check(args: pulumi.ResourceHookArgs) -> None:
        if reason := await shared_refusal():
            raise pulumi.RunError(worded_for(gate, reason))
        new = NewObject(args.type, args.name, args.new_inputs or {})
        if new.claim_pattern and (refusal := claim_refusal(new, await shared_volumes() or [])):
            _refuse(gate, refusal)
        else:
            await empty_claims.warn(args)

    prefix = f"{cluster_name}-{gate.pulumi_resource_name}"
    options = pulumi.ResourceHookOptions(on_dry_run=True)
    return pulumi.ResourceHookBinding(
        before_create=[pulumi.ResourceHook(f"{prefix}-unless-unsettled", check, options)],
        before_update=[pulumi.ResourceHook(f"{prefix}-old-volumes", empty_claims.warn, options)],
    )


def _refuse(gate: ApiGate, refusal: Refusal) -> None:
    text = worded_for(gate, refusal.text)
    if refusal.stops_preview or not pulumi.runtime.is_dry_run():
        raise pulumi.RunError(text)
    pulumi.log.warn(text)


def _refusal(props: ApiGateProps) -> str | None:
    """An outage of Hetzner's API must not stop the applications of a cluster without a restore."""
    return None if last_restore(props) == props.refreshed_restores else restore_refusal(props)


def _waiting_volumes(props: ApiGateProps) -> list[WaitingVolume]:
    try:
        return waiting_volumes(props)
    except OxideError as error:
        reason = f"could not check whether a volume from before the restore is waiting: {error}"
        raise pulumi.RunError(f"{reason}. Try again") from None
