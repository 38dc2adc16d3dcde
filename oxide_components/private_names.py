"""Verifies that other Python packages still have the private APIs on which Oxide relies."""

from pulumi import RunError

from .errors import OxideError


class UnsupportedVersionError(OxideError, RunError):
    """
    An installed package lacks a private API that Oxide uses.

    This is a `RunError`, so Pulumi shows it without a traceback.
    """

    def __init__(self, package: str, name: str) -> None:
        from importlib.metadata import version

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
