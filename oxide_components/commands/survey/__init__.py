"""Collects the actual state of a cluster for `oxide status` and `oxide diagnose`."""
