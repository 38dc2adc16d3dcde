"""The life of a node: its updates, repairs, replacement and removal."""
