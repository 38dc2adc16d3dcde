"""Resources of a cluster as a whole: its identity, admin addresses and running versions."""
