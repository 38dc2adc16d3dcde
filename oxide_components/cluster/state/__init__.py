"""The resources that a stack's state records."""
