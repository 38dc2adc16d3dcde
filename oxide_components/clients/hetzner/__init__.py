"""Access to the Hetzner Cloud API: the API token, the HTTP client and prices."""
