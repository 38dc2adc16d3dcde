"""Gives the child resources of a component their parent and their name prefix."""

from dataclasses import dataclass
from typing import Any

import pulumi

from .component import options_under


@dataclass(frozen=True)
class Scope:
    """
    The parent and the name prefix for a component's child resources. They keep the resources of two
    clusters in one program from colliding.
    """

    parent: pulumi.Resource
    prefix: str

    def name(self, name: str) -> str:
        """Return a resource name with this scope's prefix."""
        return f"{self.prefix}{name}"

    def options(self, **options: Any) -> pulumi.ResourceOptions:
        """Return resource options with this scope's parent."""
        return options_under(self.parent, **options)
