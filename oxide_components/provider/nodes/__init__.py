"""
The life of a node: its updates, repairs, replacement and removal.

Scaling down starts in `resources/roster`, and an update in `resources/node`. Both run `loop`.
"""
