"""Rejects the creation of a resource which the state has under a different URN."""

import asyncio
from typing import Any

import pulumi

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account, account_of
from oxide_components.clients.hetzner.api import KINDS, SERVER, Kind
from oxide_components.cluster.state.in_program import alias_advice, recorded_state
from oxide_components.cluster.state.records import HetznerRecord
from oxide_components.common.facts.naming import node_name
from oxide_components.common.mocked import is_offline
from oxide_components.common.private_names import replace_output
from oxide_components.engine.component import title_of
from oxide_components.engine.program_data import program_data
from oxide_components.errors import OxideError


def refuse_if_moved(
    component: pulumi.Resource, child: pulumi.CustomResource, name: pulumi.Input[str]
) -> None:
    """
    Fail the preview if it creates `child`, although the stack has a resource with its Hetzner name.

    Only the engine knows whether an alias applies. If none does, the child's ID is unknown.
    """
    id_ = child.id
    type_token = child.pulumi_resource_type

    async def check() -> None:
        if await id_.is_known():
            return
        kind = KINDS[type_token]
        wanted = await pulumi.Output.from_input(name).future()
        taken = {
            candidate.id
            for candidate in await existing(component, kind) or ()
            if wanted
            == (
                node_name(candidate.name, candidate.labels)
                if type_token == SERVER
                else candidate.name
            )
        }
        # The ID of a resource that Pulumi replaces is unknown too.
        if not taken or await child.urn.future() in (state := await recorded_state()):
            return
        for old in state.of(type_token):
            if int(old.read_as(HetznerRecord).reported_id or 0) in taken:
                raise pulumi.RunError(
                    f"{title_of(component)} would create the {kind} {wanted}, which this stack "
                    f"already has. Nothing was changed. {alias_advice(state, old.urn)}"
                )

    if pulumi.runtime.is_dry_run():
        # Make the ID wait for the check. A component for other languages ignores unused outputs.
        checked: pulumi.Output[None] = pulumi.Output.from_input(check())
        replace_output(child, "id", checked.apply(lambda _: id_))


def unless_moved(component: pulumi.Resource, child_name: str) -> pulumi.ResourceHookBinding:
    """
    Return a hook that stops the creation of a child which the state has below another parent.

    Use it for an object that Pulumi would adopt under the new URN, and delete under the old one.
    """

    async def check(args: pulumi.ResourceHookArgs) -> None:
        state = await recorded_state()
        for old in state.of(args.type):
            if old.urn != args.urn and old.urn.endswith(f"::{child_name}"):
                named_as_parent = old.urn.removesuffix(child_name) + component.pulumi_resource_name
                raise pulumi.RunError(
                    f"{title_of(component)} has a new parent, so Pulumi would delete {child_name} "
                    f"from the cluster. {alias_advice(state, named_as_parent)}"
                )

    options = pulumi.ResourceHookOptions(on_dry_run=True)
    hook = pulumi.ResourceHook(f"{child_name}-unless-moved", check, options)
    return pulumi.ResourceHookBinding(before_create=[hook])


async def existing(component: pulumi.Resource, kind: Kind) -> list[Any] | None:
    """List a kind of resources in a component's Hetzner project, once per run. None on failure."""

    async def listed() -> list[Any] | None:
        if is_offline():
            return []
        account = account_of(pulumi.ResourceOptions(parent=component)).with_environment()
        return await asyncio.to_thread(_listed, account, kind) if account.is_known else None

    listings = program_data("listings")
    key = component.get_provider(SERVER), kind
    if key not in listings:
        listings[key] = asyncio.ensure_future(listed())
    resources: list[Any] | None = await listings[key]
    return resources


def _listed(account: Account, kind: Kind) -> list[Any] | None:
    try:
        with api.explained(kind):
            return list(api.listing(api.lookup_client(account), kind).get_all())
    except OxideError:
        return None
