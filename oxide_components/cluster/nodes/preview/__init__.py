"""A preview's checks and messages about the changes of nodes."""
