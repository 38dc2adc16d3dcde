"""
The standalone form of the components, whose arguments are IDs and credentials.

A standalone component declares its resources at once, and has its own validation and rolling
update. This form is frozen: it keeps working, and gets no new features.
"""
