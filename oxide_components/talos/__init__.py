"""The talosctl client, and helpers for machine configs, secrets and etcd."""
