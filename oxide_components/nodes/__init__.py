"""Add and remove nodes: control planes, workers, the etcd bootstrap and safe scale-down."""
