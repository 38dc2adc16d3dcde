"""Errors that the lab shows to users."""

from __future__ import annotations


class LabError(Exception):
    """A failure whose message states the problem, the reason and the fix."""
