"""
The data that resources share in the plugin's memory during one run.

`handovers` and `deletion_blocks` hold the facts that one resource gives to another. `activity`
records what the run has done, and `caches` only saves requests and repeated warnings.
"""
