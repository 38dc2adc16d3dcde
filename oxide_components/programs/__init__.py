"""
Entry points that declare Oxide's components, either from the settings of a stack or for a Pulumi
program in a language other than Python.
"""
