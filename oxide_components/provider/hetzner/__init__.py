"""The resources that create or delete objects at Hetzner."""
