"""The components that programs import, one in each module."""
