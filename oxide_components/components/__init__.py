"""
The Pulumi components that users' programs import, and the code that builds a cluster from them.
"""
