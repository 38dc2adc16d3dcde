"""The base class, argument types and helpers of the public components."""
