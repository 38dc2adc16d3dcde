"""Verifies that the private APIs that Oxide uses in other packages still exist."""

from pulumi import RunError

from .errors import OxideError


class UnsupportedVersionError(OxideError, RunError):
    """An installed package lacks a private API that Oxide uses. Pulumi shows no traceback."""

    def __init__(self, package: str, name: str) -> None:
        from importlib.metadata import version

        super().__init__(
            f"{package} {version(package)} has changed or removed {name}, which Oxide uses; "
            f"install the version of {package} that Oxide's requirements.txt names"
        )


def require(package: str, owner: object, *names: str) -> None:
    """Raise UnsupportedVersionError unless `owner`, from `package`, has these attributes."""
    for name in names:
        if not hasattr(owner, name):
            raise UnsupportedVersionError(package, name)
