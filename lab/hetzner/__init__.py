"""A Hetzner Cloud API emulator on loopback, for rehearsals and tests."""
