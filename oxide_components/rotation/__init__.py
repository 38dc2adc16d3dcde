"""Rotate the Talos and Kubernetes CAs in three runs, called passes, and track the progress."""
