"""`oxide volumes`: list a cluster's volumes, and delete unused ones."""
