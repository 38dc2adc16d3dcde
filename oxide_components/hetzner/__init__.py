"""Access to the Hetzner Cloud API, and the cluster's resources at Hetzner."""
