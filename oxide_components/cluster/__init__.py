"""What Oxide knows about a cluster, by subject. The provider and the command both ask it."""
