"""Checks that reject or warn of a harmful change to another provider's resource."""
