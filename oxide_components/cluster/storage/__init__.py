"""Volumes, local data and the load balancers of Services."""
