"""Repairs after interruptions, outages and manual changes."""
