"""Format tables and paragraphs to fit the terminal's width."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest
from shutil import get_terminal_size
from textwrap import fill, wrap
from typing import Final

_WIDTH: Final = 120
"""The width to use if the output is not a terminal."""
_NARROWEST: Final = 60


def _terminal_width() -> int:
    return get_terminal_size((_WIDTH, 0)).columns


def wrapped(text: str, indent: int = 2) -> str:
    """Wrap text to the terminal's width, indenting the continuation lines."""
    width = max(_terminal_width(), _NARROWEST)
    return fill(text, width, subsequent_indent=" " * indent, break_on_hyphens=False)


def columns(rows: Sequence[Sequence[str]], width: int | None = None) -> Iterator[str]:
    """
    Yield the lines of a table with aligned columns. If the table is wider than `width`, or by
    default the terminal, the text in its widest columns is wrapped.
    """
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    while sum(widths) + 2 * (len(widths) - 1) > max(width or _terminal_width(), _NARROWEST):
        widths[widths.index(max(widths))] -= 1
    for row in rows:
        cells = [wrap(*cell, break_on_hyphens=False) for cell in zip(row, widths, strict=True)]
        for line in zip_longest(*cells, fillvalue=""):
            yield "  ".join(map(str.ljust, line, widths)).rstrip()


def spans(names: Iterable[str]) -> list[str]:
    """Collapse consecutive node names into ranges, such as `prod-worker-1..20`."""
    found: list[list[str]] = []
    for name in names:
        stem, _, number = name.rpartition("-")
        if found and number.isdecimal() and found[-1][-1] == f"{stem}-{int(number) - 1}":
            found[-1].append(name)
        else:
            found.append([name])
    return [one[0] + (f"..{one[-1].rpartition('-')[2]}" if len(one) > 1 else "") for one in found]
