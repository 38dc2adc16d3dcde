"""Declares a whole cluster from its components. `steps` lists the order."""
