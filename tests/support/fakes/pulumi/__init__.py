"""Fakes of Pulumi's engine, which call Oxide's resources."""
