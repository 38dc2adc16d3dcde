"""The base class of the public components, and the parent of their shared resources."""
