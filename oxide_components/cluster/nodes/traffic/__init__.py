"""
Moves a node's traffic to other nodes before a drain.

`handover` has the waits, `pods` keeps a Ready pod behind each Service, and `targets` keeps a
healthy target behind each load balancer.
"""
