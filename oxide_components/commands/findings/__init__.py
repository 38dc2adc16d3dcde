"""Derives problems and their fixes from a survey."""
