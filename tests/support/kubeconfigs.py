"""A kubeconfig as Talos generates it, and the control planes of its cluster."""

RAW = """
apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://api.demo.internal:6443", certificate-authority-data: Y2E=}}]
users: [{name: u, user: {client-certificate-data: Y2VydA==, client-key-data: a2V5}}]
"""
CONTROL_PLANES = [("demo-cp-1", "192.0.2.1"), ("demo-cp-2", "192.0.2.2")]
