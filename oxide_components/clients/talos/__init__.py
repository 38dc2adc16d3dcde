"""The talosctl client, and the Talos and etcd APIs of a node."""
