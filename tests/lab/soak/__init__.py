"""Lab tests that are too slow for CI. pytest collects them only if they are named."""
