"""
Cluster-wide concerns: immutable settings, name conflicts, the operator's IP address and the running
versions.
"""
