"""The checks and waits that protect the add-ons."""
