"""Oxide's own resource types and their logic, by subject. This code runs in the provider plugin."""
