"""Access to the Hetzner API: the account, the HTTP client and prices."""
