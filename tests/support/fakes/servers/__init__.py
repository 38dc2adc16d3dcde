"""Fake servers on loopback."""
