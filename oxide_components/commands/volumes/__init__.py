"""Relates the volumes at Hetzner to the PVs and PVCs, for `diagnose` and `reconnect`."""
