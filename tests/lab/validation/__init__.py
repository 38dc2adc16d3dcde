"""Checks of settings and machine configs, with the real talosctl and Pulumi."""
