"""What a destroy deletes, and what stops it."""
