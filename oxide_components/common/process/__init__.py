"""Progress messages, waits, locks, private files and child processes."""
