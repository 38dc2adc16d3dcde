"""What a preview checks and says about the changes of nodes."""
