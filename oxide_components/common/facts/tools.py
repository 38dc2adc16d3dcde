"""The tested versions of the tools that run a project."""

from typing import Final

from .versions import Minor

PULUMI_VERSION: Final = "3.281.0"
"""The Pulumi CLI of the lab and of a new project's workflows, and the oldest supported one."""

OLDEST_PYTHON: Final = Minor(3, 15)
"""The lower bound of Oxide's `requires-python`, and the Python of a new project's workflows."""

UV_VERSION: Final = "0.14.1"
"""The uv of a new project's workflows."""
