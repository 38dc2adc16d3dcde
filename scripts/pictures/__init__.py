"""Records commands in a separate lab, and writes the pictures in docs/images."""
