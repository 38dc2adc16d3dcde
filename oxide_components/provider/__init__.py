"""
Oxide's own resource types and their logic, by subject.

The life cycles run in the provider plugin. Programs and commands import the rest.
"""
