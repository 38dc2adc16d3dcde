"""Integration with the Pulumi engine: custom resources, the plugin server and Output helpers."""
