"""
`oxide reconnect`: give each PVC its Hetzner volume again, after its deletion or a restore.

`decision` maps a comparison to a volume's next action, `executor` carries it out and looks again,
and `command` asks the user. `nodes` and `reboots` have the steps of `--after-restore`.
"""
