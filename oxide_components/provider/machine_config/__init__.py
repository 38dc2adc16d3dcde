"""The contents of machine configs, and their validation and comparison."""
