"""Clusters for tests of the `oxide` commands."""
