"""Declare the servers of control planes and workers, with their machine configs."""
