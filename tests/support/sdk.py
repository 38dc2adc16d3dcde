"""Differences between the supported versions of Pulumi's SDK."""

from pulumi.runtime.proto import source_pb2

SDK_LABELS_FRAMES = "origin" in source_pb2.StackFrame.DESCRIPTOR.fields_by_name
"""SDK 3.280 always sends a resource's frames, with labels by which the engine filters them."""
