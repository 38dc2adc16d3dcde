"""The validation and comparison of machine configs."""
