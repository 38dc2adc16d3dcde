"""
`oxide reconnect`: give each PVC its Hetzner volume again after a restore.

`decision` maps a comparison to a volume's next action, `executor` carries it out and looks again,
and `command` asks the user. `nodes` has the steps of `--after-restore`.
"""
