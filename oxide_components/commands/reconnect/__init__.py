"""
`oxide reconnect`: give each PVC its Hetzner volume again, after its deletion or a restore.

`command` asks the user, and `cluster/storage/reconnect` acts on the volumes. `nodes` and `reboots`
have the steps of `--after-restore`.
"""
