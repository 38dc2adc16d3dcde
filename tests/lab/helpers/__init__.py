"""Drivers and checks that the lab tests and the benchmarks share."""
