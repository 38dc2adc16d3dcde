"""Conversion of raw stack values to settings. It sends no request."""
