"""Names commands and settings in messages as the user's project does."""

import re
from typing import Final

import pulumi

from oxide_components.errors import Form, reads_stack
from oxide_components.messages.own_command import spelled
lazy from oxide_components.settings.argument_messages import with_arguments

from .resource import PACKAGE

_NAMESPACE: Final = re.compile(r"(?<!\S)oxide(?=:(?!index:)[a-z])")
"""Matches the config namespace of a setting in a message, such as `oxide:podCidr`."""


def worded(message: str, urn: str | None = None, *, form: Form) -> str:
    """Return a message with the commands and setting names that work in the project of `urn`."""
    message = spelled(message)
    if form != "stack":
        message = with_arguments(message, form)
    if not reads_stack(form):
        return message
    project = urn.split("::")[1] if urn and "::" in urn else "oxide"
    return _NAMESPACE.sub(lambda _: project, message)


def worded_for(component: pulumi.Resource, message: str, urn: str | None = None) -> str:
    """Word a program's own message as the component's provider words those of the plugin."""
    provider = component.get_provider(f"{PACKAGE}:index:Node")
    # Only some composed components have no provider. Only other languages can pass their own.
    form: Form = getattr(provider, "form", "schema") if provider else "composed"
    urn_prefix = f"urn:pulumi:{pulumi.get_stack()}::{pulumi.get_project()}"
    return worded(message, urn or urn_prefix, form=form)
