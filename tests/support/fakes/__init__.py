"""Fakes of the systems that Oxide works with."""
