"""The components that programs import, and the assembly of a cluster from them."""
