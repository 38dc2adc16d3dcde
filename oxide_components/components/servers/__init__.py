"""Declare the servers of control planes and workers."""
