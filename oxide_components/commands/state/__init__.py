"""Reads a stack's state through the Pulumi CLI."""
