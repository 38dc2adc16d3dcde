"""Where the pods of a node can go."""
