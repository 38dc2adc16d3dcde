"""
Gives each PVC its Hetzner volume again, after its deletion or a restore.

`decision` maps a comparison to a volume's next action, and `executor` carries it out.
"""
