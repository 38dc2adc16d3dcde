"""Parses and validates the stack's settings. Other packages implement their effects."""
