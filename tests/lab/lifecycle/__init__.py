"""Creating, changing, upgrading and destroying clusters."""
