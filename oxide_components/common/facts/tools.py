"""The tested versions of the tools that run a project."""

from typing import Final

PULUMI_VERSION: Final = "3.280.0"
"""The Pulumi CLI of the lab, of a new project's workflows, and of the manual."""

OLDEST_PULUMI_VERSION: Final = "3.246.0"
"""Still tested, although a destroy that Oxide refuses can delete the program's other resources."""

UV_VERSION: Final = "0.13.15"
"""The uv of a new project's workflows."""
