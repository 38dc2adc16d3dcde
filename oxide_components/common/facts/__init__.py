"""Constants and pure functions for names, versions, IP addresses, ports and limits."""
