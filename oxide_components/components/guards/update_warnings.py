"""
Warns before an update of another provider's resource turns off a protection, or removes something
that a user added at Hetzner. Rejects the update of an object that a user has deleted.

Only a hook gets a resource's old inputs. It runs only for an update, so a preview without changes
sends no request.
"""

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, Final

import pulumi

from oxide_components.clients.hetzner.api import KINDS, SERVER
from oxide_components.cluster.hetzner.manual_changes import Addition, is_generated, overwritten
from oxide_components.cluster.hetzner.ownership import belongs
from oxide_components.cluster.identity import protections
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_UID
from oxide_components.engine.program_data import program_data
from oxide_components.engine.properties import is_fully_known
from oxide_components.engine.wording import worded_for
from oxide_components.settings.policy import never_failing

from .moved import existing

_OVERWRITTEN: Final = KINDS.keys() - {SERVER}
"""The types whose labels Pulumi replaces. A server keeps the labels that a user has added."""

_TYPES: Final = _OVERWRITTEN | {kind for kind in protections.TYPES if not kind.startswith("oxide:")}


def with_update_warnings(opts: pulumi.ResourceOptions | None) -> pulumi.ResourceOptions:
    """Return a component's options, with a transformation that adds the hook to its resources."""
    return pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(transformations=[_add_hook]))


def _add_hook(
    args: pulumi.ResourceTransformationArgs,
) -> pulumi.ResourceTransformationResult | None:
    parent = args.opts.parent
    if args.type_ not in _TYPES or not (
        parent and parent.pulumi_resource_type.startswith("oxide:")
    ):
        return None
    bound = (args.opts.hooks and args.opts.hooks.before_update) or ()
    names = program_data("update_warning_hooks")
    # Nested components each have this transformation.
    if any(getattr(hook, "name", None) in names for hook in bound):
        return None
    name = f"{args.name}-{args.type_.rpartition(':')[2]}-warnings"
    # Resources with different parents can have the same name, but hooks cannot.
    if name in names:
        name = f"{name}-{len(names)}"
    names[name] = True

    async def warn(update: pulumi.ResourceHookArgs) -> None:
        await _warn(parent, update)

    hook = pulumi.ResourceHook(name, warn, pulumi.ResourceHookOptions(on_dry_run=True))
    own = pulumi.ResourceOptions(hooks=pulumi.ResourceHookBinding(before_update=[hook]))
    return pulumi.ResourceTransformationResult(args.props, args.opts.merge(own))


async def _warn(parent: pulumi.Resource, update: pulumi.ResourceHookArgs) -> None:
    both = [*(update.old_inputs or {}).items(), *(update.new_inputs or {}).items()]
    secrets = {key for key, value in both if isinstance(value, pulumi.Output)}
    olds = await _plain(update.old_inputs)
    news = await _plain(update.new_inputs)
    for warning in protections.update_warnings(update.type, olds, news, secrets):
        pulumi.log.warn(worded_for(parent, warning, urn=update.urn), parent)
    if update.type in _OVERWRITTEN and LABEL_CLUSTER in (olds.get("labels") or {}):
        await _warn_of_removals(parent, update, olds, news, has_secrets=bool(secrets))


async def _warn_of_removals(
    parent: pulumi.Resource,
    update: pulumi.ResourceHookArgs,
    olds: Mapping[str, Any],
    news: Mapping[str, Any],
    *,
    has_secrets: bool,
) -> None:
    word = partial(worded_for, parent, urn=update.urn)
    kind = KINDS[update.type]
    subject = f"the {kind} {olds.get('name')}"
    resources = await existing(parent, kind)
    if resources is None:
        reason = "Hetzner does not answer"
        pulumi.log.warn(f"could not check {subject} for manual changes: {reason}", parent)
    elif all(str(resource.id) != update.id for resource in resources):
        await _refuse_missing(parent, subject, olds["labels"])
    for resource in (resource for resource in resources or () if str(resource.id) == update.id):
        unrecorded = list(overwritten(resource, olds, news, declared=olds))
        for addition in unrecorded:
            text = f"this update removes {addition.description}, which was added to {subject}"
            pulumi.log.warn(word(f"{text} at Hetzner; to keep it, {addition.fix}"), parent)
        if not has_secrets:
            for addition in _recorded_losses(resource, olds, news, unrecorded):
                text = f"this update removes {addition.description} from {subject}"
                pulumi.log.info(word(f"{text}; to keep it, {addition.fix}"), parent)


async def _refuse_missing(parent: pulumi.Resource, subject: str, labels: Mapping[str, str]) -> None:
    """
    Stop an update on which the hcloud provider would fail or crash.

    If the project has no object of the cluster, the token may be wrong, and a refresh would harm.
    """
    for kind in KINDS.values():
        for resource in await existing(parent, kind) or ():
            if belongs(resource.labels, labels[LABEL_CLUSTER], labels.get(LABEL_UID)):
                raise pulumi.RunError(
                    f"Hetzner no longer has {subject}. Run `pulumi up --refresh`, which creates it "
                    "again"
                )


@never_failing()
def _recorded_losses(
    resource: Any, olds: Mapping[str, Any], news: Mapping[str, Any], unrecorded: list[Addition]
) -> Iterator[Addition]:
    """
    Yield the rules and labels that the update removes, and that are in the state.

    A refresh copies manual additions to the state. They then look like entries that were removed
    from the settings on purpose, so they are no warning.
    """
    if not is_fully_known([news.get("rules"), news.get("labels")]):
        return
    generated = {"rules": list(filter(is_generated, olds.get("rules") or ()))}
    removed = overwritten(resource, olds, news, declared=generated)
    yield from (addition for addition in removed if addition not in unrecorded)


async def _plain(inputs: Mapping[str, Any] | None) -> dict[str, Any]:
    """Resolve a hook's inputs. A hook gets each secret input as an Output."""
    return {
        key: await value.future(with_unknowns=True) if isinstance(value, pulumi.Output) else value
        for key, value in (inputs or {}).items()
    }
