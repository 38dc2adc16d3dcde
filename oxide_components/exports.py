"""Unused. It is deleted together with its entry in the import layers of pyproject.toml."""
