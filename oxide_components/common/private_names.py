"""Verifies that other Python packages still have the private APIs on which Oxide relies."""

from typing import Any
lazy from importlib.metadata import version

from pulumi import Output, Resource, RunError

from oxide_components.errors import OxideError


class UnsupportedVersionError(OxideError, RunError):
    """
    An installed package lacks a private API that Oxide uses.

    This is a `RunError`, so Pulumi shows it without a traceback.
    """

    def __init__(self, package: str, name: str) -> None:
        super().__init__(
            f"{package} {version(package)} has changed or removed {name}, which Oxide uses; "
            f"install the version of {package} that Oxide's requirements.txt names"
        )


def require(package: str, owner: object, *names: str) -> None:
    """
    Raise UnsupportedVersionError unless the object `owner` has all the attributes in `names`.

    `package` is the Python package that defines `owner`. The error names it and its version.
    """
    for name in names:
        if not hasattr(owner, name):
            raise UnsupportedVersionError(package, name)


def replace_output(resource: Resource, name: str, output: Output[Any]) -> None:
    """Replace an output of a resource. The SDK's properties have no setters."""
    vars(resource)[name] = output
    if getattr(resource, name) is not output:
        raise UnsupportedVersionError("pulumi", f"the storage of a resource's `{name}`")
