"""Converts the raw values of a stack's config to typed settings, without any network access."""
