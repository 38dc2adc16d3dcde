"""A small Kubernetes API client, and helpers for kubeconfigs, drains and Helm releases."""
