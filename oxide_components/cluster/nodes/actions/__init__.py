"""The operations that change a node."""
