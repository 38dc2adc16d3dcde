"""Rolling updates of existing nodes: order, safety checks, versions, configs and server types."""
