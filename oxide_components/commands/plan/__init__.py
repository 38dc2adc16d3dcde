"""`oxide plan`: summarizes the next `pulumi up`."""
