"""Compares the volumes and load balancers in Kubernetes with those at Hetzner."""
