"""The life of a node: its updates, repairs, replacement and removal. All of them run `loop`."""
