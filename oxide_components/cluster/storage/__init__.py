"""
Volumes, local data and the load balancers of Services.

`comparison` holds what Hetzner, Kubernetes and the state say. From it, `volumes` concludes what has
become of a volume and when it counts as lost, and `restore_stop` whether updates must wait.
"""
