"""Validation of parsed settings, one module for each subject."""
