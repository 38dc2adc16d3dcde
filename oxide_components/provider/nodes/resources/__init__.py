"""The Pulumi resources that give nodes their turn."""
