"""The cluster's resources at Hetzner: their ownership, images, checks and deletion."""
