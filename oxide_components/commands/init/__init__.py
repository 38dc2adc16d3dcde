"""`oxide init`: adds the provider plugin to an existing Pulumi project."""
