"""Generate Markdown for pull requests, escaping text from settings and from the cluster."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from oxide_components.commands.output.streams import printable

_CODE_SPAN: Final = re.compile(r"(?<!`)(`[^`]+`)(?!`)")

_MARKUP: Final = re.compile(
    r"[\\`*~$]"
    r"|(?<![^\W_])_|_(?![^\W_])"  # An underscore inside a word is not emphasis.
    r"|(?<=\])[(\[]"  # Links and images.
    r"|:(?=//)|(?<=www)\.",  # GitHub's autolinks, which can swallow the start of a code span.
    re.IGNORECASE,
)
_BLOCK_MARKER: Final = re.compile(r"^([0-9]*)((?<=[0-9])[.)]|(?<![0-9])[-+#>\[])")
_REFERENCE: Final = re.compile(r"(?<!\w)@(?=\w)|#(?=[0-9])")
"""
Matches the `@` of a mention and the `#` of an issue reference. GitHub turns these into links unless
a zero-width space is inserted after the character.
"""


def inline(text: str) -> str:
    """
    Escape text as one line of Markdown. Code spans are left unchanged, because Markdown does not
    interpret their content.
    """
    parts = _CODE_SPAN.split(printable(" ".join(text.split())))
    parts[::2] = map(_escaped, parts[::2])
    return _BLOCK_MARKER.sub(r"\1\\\2", "".join(parts))


def _escaped(text: str) -> str:
    text = _MARKUP.sub(r"\\\g<0>", text.replace("&", "&amp;").replace("<", "&lt;"))
    return _REFERENCE.sub(r"\g<0>&#8203;", text)


def code_block(texts: Sequence[str]) -> list[str]:
    """Wrap lines in a code fence that is longer than any run of backticks in them."""
    fence = "`" * (1 + max([3, *map(len, re.findall("`+", "\n".join(texts)))]))
    return [fence, *texts, fence]


def table(rows: Sequence[Sequence[str]]) -> Iterator[str]:
    """Yield the lines of a Markdown table. The first row is the header."""
    head, *others = [[inline(cell).replace("|", "\\|") for cell in row] for row in rows]
    for row in (head, ["---"] * len(head), *others):
        yield f"| {' | '.join(row)} |"
