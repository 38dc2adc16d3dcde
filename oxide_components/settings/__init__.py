"""Parses and validates the stack's settings. Other packages create the resources from them."""
