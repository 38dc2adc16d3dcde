"""In-memory clusters for tests of node updates and removals."""
