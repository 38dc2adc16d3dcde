"""
Resources that check whether `pulumi destroy` can succeed, and delete the Hetzner objects that the
cluster's controllers have created.
"""
