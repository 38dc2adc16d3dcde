"""
Follows what a program's transformations do to a server, whose changes Pulumi mostly ignores.

`transformations` run in the program, so their result can be read. `transforms` run in the engine,
which shows their result only in the outputs of resources that it updates.
"""

from collections.abc import Callable, Mapping
from copy import copy
from functools import partial
from inspect import isawaitable
from typing import Any, Final

import pulumi

from oxide_components.cluster.hetzner.custom_labels import Labels, without_reserved
from oxide_components.common.facts.naming import LABEL_UID, is_reserved_label
from oxide_components.common.private_names import require
from oxide_components.engine.component import apply_all, computed
from oxide_components.engine.properties import cast_input
from oxide_components.errors import listed
from oxide_components.settings.policy import never_failing
from oxide_components.settings.schema.declaration import name_of

type Warn = Callable[[str], None]

_RESTORED: Final = {
    "name": "the names of the cluster and the pool",
    "server_type": "the server type in the settings",
    "user_data": "config patches",
}
"""The server inputs that the `Node` resource overrides, each with the way to change it."""


def run_last(resource: pulumi.Resource, transformation: pulumi.ResourceTransformation) -> None:
    """
    From within one of a resource's transformations, add another that runs after all of them.

    `retention` checks that the SDK does run it.
    """
    # A resource's own transformations run before those of its parents and of the stack, and the SDK
    # has no public way to read the final inputs and options.
    require("pulumi", resource, "_transformations")
    (resource._transformations or []).append(transformation)


class TransformedServer:
    """Compares one server's inputs before and after its transformations."""

    def __init__(self, own_labels: pulumi.Input[Labels], warn: Warn) -> None:
        """`own_labels` are Oxide's labels of the server, without the cluster's unique ID."""
        self._own = own_labels
        self._warn = warn
        self._declared: dict[str, Any] = {}
        self._ignored: dict[str, Any] = {}
        self.custom_labels: pulumi.Input[Labels | None] = None
        """The server's labels except Oxide's own, or None if it has no others."""

    def watch(self, args: pulumi.ResourceTransformationArgs) -> None:
        """Pass this as the server's first transformation."""
        # Copy the lists, because a transformation may append to them.
        self._declared = {
            key: copy(value) if isinstance(value, list) else value
            for key, value in args.props.items()
        }
        run_last(args.resource, self._finish)

    def warn_of_ignored(self, server: pulumi.CustomResource) -> None:
        """Warn of each input that a transformation has set, and that has no lasting effect."""
        for key, value in self._ignored.items():
            if key in _RESTORED:
                apply_all(partial(self._warn_of_restored, key), value, self._declared.get(key))
            else:
                # Unlike `apply_all`, `from_input` resolves the outputs inside argument classes.
                given = pulumi.Output.from_input(value)
                apply_all(partial(self._warn_of_missing, key), given, getattr(server, key, None))

    def _finish(
        self, args: pulumi.ResourceTransformationArgs
    ) -> pulumi.ResourceTransformationResult:
        # Pulumi also accepts the provider's spelling of an input, such as `deleteProtection`.
        ignored = {*map(name_of, args.opts.ignore_changes or ())} - {"labels"}
        final = {name_of(key): value for key, value in args.props.items()}
        self._ignored = {
            key: value
            for key, value in final.items()
            if key in ignored and value is not None and value != self._declared.get(key)
        }
        given = final.get("labels")
        given = pulumi.Output.from_input(given) if isawaitable(given) else given
        labels = computed(self._with_own, given, self._own)
        self.custom_labels = computed(_custom, labels)
        return pulumi.ResourceTransformationResult({**args.props, "labels": labels}, args.opts)

    def _with_own(self, given: Labels | None, own: Labels) -> dict[str, str]:
        """Undo changes of reserved labels. The unique ID is skipped, because it may be unknown."""
        labels = dict(given or {})
        reserved = [key for key in labels if is_reserved_label(key) and key != LABEL_UID]
        if changed := sorted(key for key in reserved if labels.pop(key) != own.get(key)):
            self._warn(
                f"a transformation sets labels that Oxide reserves: {listed(changed)}. Servers do "
                "not get these values; use different keys"
            )
        return {**labels, **own}

    @never_failing()
    def _warn_of_restored(self, key: str, value: object, declared: object) -> None:
        if value != declared:
            self._warn(
                f"a transformation sets `{key}` of servers. Existing servers do not get the value, "
                f"and Oxide can revert it on new ones; use {_RESTORED[key]} instead"
            )

    @never_failing()
    def _warn_of_missing(self, key: str, value: object, recorded: object) -> None:
        if not _contains(recorded, value):
            self._warn(
                f"a transformation sets `{key}` of servers, which only new servers get. Change the "
                "existing servers at Hetzner and run `pulumi refresh`, or replace them"
            )


class TransformedGroup:
    """Detects `transforms` that set labels, by their effect on a placement group."""

    def __init__(self, warn: Warn) -> None:
        self._warn = warn
        self._sent: pulumi.Input[Labels | None] = None

    def watch(self, args: pulumi.ResourceTransformationArgs) -> None:
        """Pass this as one of the group's transformations."""
        run_last(args.resource, self._note)

    def warn_of_transforms(
        self, of_group: pulumi.Input[Labels | None], of_server: pulumi.Input[Labels | None]
    ) -> None:
        """Warn of labels that the engine has added to the group, and that a server lacks."""
        apply_all(self._compare, computed(without_reserved, self._sent), of_group, of_server)

    def _note(self, args: pulumi.ResourceTransformationArgs) -> None:
        self._sent = args.props.get("labels")

    @never_failing()
    def _compare(self, sent: Labels, of_group: Labels | None, of_server: Labels | None) -> None:
        added = without_reserved(of_group).items() - sent.items()
        if keys := sorted(key for key, _ in added - (of_server or {}).items()):
            self._warn(
                f"existing servers do not get the labels that `transforms` set: {listed(keys)}. "
                "Set them with hetznerLabels or with `transformations`"
            )


def _custom(labels: Labels) -> Labels | None:
    # Filter by key first: the unique ID must not make the result unknown.
    custom = without_reserved(labels)
    return cast_input(apply_all(_without_none, custom)) if custom else None


def _without_none(labels: Mapping[str, str | None]) -> Labels | None:
    return {key: value for key, value in labels.items() if value is not None} or None


def _contains(recorded: Any, value: Any) -> bool:
    """Return whether an output of a server has everything that the input of the same name sets."""
    if isinstance(value, list | tuple):
        return all(
            any(_contains(candidate, entry) for candidate in recorded or ()) for entry in value
        )
    if isinstance(value, Mapping) or hasattr(value, "__dict__"):
        fields = (value if isinstance(value, Mapping) else vars(value)).items()
        return all(
            _contains(getattr(recorded, name_of(k), None), expected) for k, expected in fields
        )
    return value is None or value == recorded or not (value or recorded)
