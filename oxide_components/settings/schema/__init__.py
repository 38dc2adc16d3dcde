"""Declarations of all settings: names, types, limits and defaults."""
