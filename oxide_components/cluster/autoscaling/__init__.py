"""Replace the outdated nodes of autoscaled pools."""
