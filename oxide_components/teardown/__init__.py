"""Resources that guard a destroy and delete the objects that controllers created at Hetzner."""
