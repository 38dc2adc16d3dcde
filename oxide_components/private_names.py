"""Checks for the internals of other packages that Oxide uses where there is no public API."""

from pulumi import RunError

from .errors import OxideError


class UnsupportedVersionError(OxideError, RunError):
    """An installed package lacks an internal that Oxide uses. Pulumi shows it without traceback."""

    def __init__(self, package: str, name: str) -> None:
        from importlib.metadata import version

        super().__init__(
            f"{package} {version(package)} has changed or removed {name}, which Oxide uses; "
            f"install the version of {package} that Oxide's requirements.txt names"
        )


def require(package: str, owner: object, *names: str) -> None:
    """Raise UnsupportedVersionError unless an object of the package has these attributes."""
    for name in names:
        if not hasattr(owner, name):
            raise UnsupportedVersionError(package, name)
