"""`oxide verify`: send real traffic through a cluster, and report each check."""
