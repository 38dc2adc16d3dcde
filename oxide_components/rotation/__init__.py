"""The rotation of the Talos and Kubernetes CAs: the keys, and the progress of its passes."""
