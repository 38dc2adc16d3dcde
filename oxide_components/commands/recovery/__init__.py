"""The command `oxide recover`, which repairs the state after an interrupted run."""
