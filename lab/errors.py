"""Errors that the lab shows to users."""


class LabError(Exception):
    """A failure whose message states the problem, the reason and the fix."""
