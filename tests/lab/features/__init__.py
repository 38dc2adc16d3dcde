"""Optional features of a cluster, alone and in combination."""
