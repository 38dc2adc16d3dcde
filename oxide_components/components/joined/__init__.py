"""
A `WorkerPool` with the argument `join`, which can be in another stack than its cluster.

Such a pool declares its resources at once, and has its own validation and rolling update.
"""
