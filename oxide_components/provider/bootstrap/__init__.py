"""The resources that start a cluster, and wait for its Kubernetes API."""
