"""Markdown for pull requests, in which text from settings and from the cluster stays text."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

_CODE_SPAN: Final = re.compile(r"(?<!`)(`[^`]+`)(?!`)")

_MARKUP: Final = re.compile(
    r"[\\`*~$]"
    r"|(?<![^\W_])_|_(?![^\W_])"  # An underscore inside a word is no emphasis.
    r"|(?<=\])[(\[]"  # Links and images.
    r"|:(?=//)|(?<=www)\.",  # GitHub's autolinks, which can swallow the start of a code span.
    re.IGNORECASE,
)
_BLOCK_MARKER: Final = re.compile(r"^([0-9]*)((?<=[0-9])[.)]|(?<![0-9])[-+#>\[])")
_REFERENCE: Final = re.compile(r"(?<!\w)@(?=\w)|#(?=[0-9])")
"""Mentions of users and issues. GitHub ignores a backslash there, but not a zero-width space."""


def inline(text: str) -> str:
    """A text as one line without markup. Code spans are kept, because their content is inert."""
    parts = _CODE_SPAN.split(" ".join(text.split()))
    parts[::2] = map(_escaped, parts[::2])
    return _BLOCK_MARKER.sub(r"\1\\\2", "".join(parts))


def _escaped(text: str) -> str:
    text = _MARKUP.sub(r"\\\g<0>", text.replace("&", "&amp;").replace("<", "&lt;"))
    return _REFERENCE.sub(r"\g<0>&#8203;", text)


def code_block(texts: Sequence[str]) -> list[str]:
    """The texts inside a fence that none of them can close."""
    fence = "`" * (1 + max([3, *map(len, re.findall("`+", "\n".join(texts)))]))
    return [fence, *texts, fence]


def table(rows: Sequence[Sequence[str]]) -> Iterator[str]:
    """The lines of a table whose first row is its header."""
    head, *others = [[inline(cell).replace("|", "\\|") for cell in row] for row in rows]
    for row in (head, ["---"] * len(head), *others):
        yield f"| {' | '.join(row)} |"
