"""The installer's exception."""

from __future__ import annotations


class InstallError(Exception):
    """An installation failed. The message states the tool, the reason and the fix."""
