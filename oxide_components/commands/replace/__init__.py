"""`oxide replace`: reinstalls a node, or gives it a new server or IP address."""
