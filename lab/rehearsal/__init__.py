"""
`python -m lab rehearse`: tests the next update of a user's cluster on a copy in a separate lab.
"""
