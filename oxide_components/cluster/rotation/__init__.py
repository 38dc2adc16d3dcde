"""
Rotate the Talos and Kubernetes CAs, and track the progress. A rotation has three steps, called
passes, and each pass takes one `pulumi up`.
"""
