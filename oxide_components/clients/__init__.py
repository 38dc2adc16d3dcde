"""
Clients for Hetzner, Talos, Kubernetes and other programs. They know no settings and no resources.

They match those programs' error texts, and give callers an exception class or a field instead.
"""
