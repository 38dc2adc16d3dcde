"""Writes values and commands for messages: without secrets, and ready to paste."""
