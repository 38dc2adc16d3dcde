"""Mocks for unit tests of Pulumi programs that use Oxide."""
