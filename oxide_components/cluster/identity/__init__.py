"""The immutable settings and versions of a cluster, and the checks that protect them."""
