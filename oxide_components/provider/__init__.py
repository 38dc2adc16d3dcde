"""The life cycles of Oxide's resource types, which run in the provider plugin."""
