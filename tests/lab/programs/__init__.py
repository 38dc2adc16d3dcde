"""Oxide in users' projects, programs and CI jobs."""
