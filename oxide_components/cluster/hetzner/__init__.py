"""The cluster's resources at Hetzner: their ownership, stock, images and access."""
