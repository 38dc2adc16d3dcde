"""The resources that record a cluster's immutable settings and its versions."""
