"""Generators of files that are checked in. Each runs as `.venv/bin/python -m scripts.<name>`."""
