"""Records a hash of each installed tool's inputs, so that a second run does nothing."""

import hashlib
import os
from collections.abc import Iterable
from pathlib import Path

from lab import paths

_IGNORED_DIRECTORIES = {"testdata", ".git"}


def digest(parts: Iterable[str | bytes]) -> str:
    """Returns one hash over all parts in order."""
    total = hashlib.sha256()
    for part in parts:
        data = part.encode() if isinstance(part, str) else part
        total.update(len(data).to_bytes(8, "big"))
        total.update(data)
    return total.hexdigest()


def source_digest(directory: Path) -> str:
    """Returns a hash of the inputs of a Go build of `directory`: all files except tests."""
    parts: list[str | bytes] = []
    for folder, subfolders, names in os.walk(directory):
        subfolders[:] = sorted(set(subfolders) - _IGNORED_DIRECTORIES)
        for name in sorted(names):
            if not name.endswith("_test.go"):
                file = Path(folder, name)
                parts += [str(file.relative_to(directory)), file.read_bytes()]
    return digest(parts)


def is_current(name: str, input_hash: str, products: Iterable[Path]) -> bool:
    """Returns whether `name` was built from the same inputs and all its files exist."""
    stamp = paths.STAMPS / name
    return (
        stamp.exists()
        and stamp.read_text() == input_hash
        and all(product.exists() for product in products)
    )


def record(name: str, input_hash: str) -> None:
    """Records that `name` is installed."""
    paths.STAMPS.mkdir(parents=True, exist_ok=True)
    (paths.STAMPS / name).write_text(input_hash)
