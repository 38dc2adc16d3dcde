"""Emulates Hetzner Cloud and Talos nodes on one machine, for rehearsals and tests."""
