"""A fake Kubernetes API, its controllers, and objects for it."""
