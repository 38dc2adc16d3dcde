"""Start a cluster: bootstrap or restore etcd, and wait for the Kubernetes API."""
