"""Take, store and fetch etcd snapshots."""
