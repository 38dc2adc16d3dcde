"""
Installs the lab's tools: uses a compatible one from PATH, or else downloads or builds it.

`lab/go.mod` and `lab/go.sum` pin the tools and their dependencies, so they share compiled packages
with each other and with the lab's own programs. These modules use only the standard library,
because they also create the virtualenv.
"""
