"""The installer's exception."""


class InstallError(Exception):
    """An installation failed. The message states the tool, the reason and the fix."""
