"""The `oxide` command line, which operators use together with `pulumi`.

Commands report failures by raising OxideError, which `__main__` prints.
"""
