"""Replaces a user's files so that no error or interruption leaves one half written."""

import os
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

from .private_files import scratch_directory


class NewFile(NamedTuple):
    path: Path
    content: bytes
    mode: int


def write_files(files: Sequence[NewFile]) -> None:
    """Prepare all files, then move them into place in their order. Symbolic links stay links."""
    with ExitStack() as cleanup:
        drafts = {}
        for file in files:
            target = file.path.resolve()
            directory = next(filter(Path.exists, target.parents))
            draft = cleanup.enter_context(scratch_directory(directory)) / target.name
            draft.write_bytes(file.content)
            with suppress(OSError):
                os.chown(draft, target.stat().st_uid, target.stat().st_gid)
            draft.chmod(file.mode)
            drafts[target] = draft
        for target, draft in drafts.items():
            target.parent.mkdir(parents=True, exist_ok=True)
            draft.replace(target)
