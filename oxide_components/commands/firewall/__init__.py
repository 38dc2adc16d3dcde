"""`oxide firewall`: temporary access to the APIs, without a Pulumi update."""
