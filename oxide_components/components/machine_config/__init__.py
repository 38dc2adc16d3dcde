"""Generates machine configs. `documents` has Oxide's own values in them."""
