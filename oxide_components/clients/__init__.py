"""Clients for the Hetzner, Talos and Kubernetes APIs. They know no settings and no resources."""
