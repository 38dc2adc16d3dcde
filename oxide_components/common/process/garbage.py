"""The garbage collector's setting for Oxide's processes."""

import gc


def raise_collection_threshold() -> None:
    """Collect rarely. A short run mostly imports modules, which leave little garbage."""
    gc.set_threshold(200_000)
