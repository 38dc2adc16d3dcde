"""
Two resources that act during `pulumi destroy`.

`DestroyGuard` checks that the destroy can succeed. `CloudCleanup` deletes the Hetzner objects that
the cluster's Kubernetes controllers have created.
"""
