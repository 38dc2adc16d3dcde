"""The types of the components' arguments."""
