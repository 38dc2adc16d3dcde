"""
Print reports, which consist of lines and tables.

A terminal shows them in color and fitted to its width. Any other output gets plain text, in which
most lines are not wrapped, so that they can be searched for.
"""

import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest
from shutil import get_terminal_size
from textwrap import fill, wrap
from typing import Final

from .output.streams import printable, unfiltered_stdout
from .report_blocks import Block, Line, Styled, Table
lazy from .colored import print_colored

_WIDTH: Final = 120
"""The width to use if the output is not a terminal."""
_NARROWEST: Final = 60


@unfiltered_stdout()
def print_report(blocks: Iterable[Block]) -> None:
    """Print a report whose messages have passed `publishable`."""
    blocks = [*map(_printable_block, blocks)]
    if sys.stdout.isatty() and not os.getenv("NO_COLOR") and os.getenv("TERM") != "dumb":
        print_colored(blocks, _terminal_width())
    else:
        print(plain_text(blocks), flush=True)


def _printable_block(block: Block) -> Block:
    if isinstance(block, Table):
        return Table([[*map(_printable_part, row)] for row in block.rows])
    parts = map(_printable_part, block.parts)
    return Line(*parts, indent=block.indent, always_wrap=block.always_wrap)


def _printable_part(part: str) -> str:
    """
    Escape a part of a report.

    Also remove newlines, with which text from the cluster could forge a line of a CI log.
    """
    text = printable(part.replace("\n", " ").replace("\t", " "))
    return Styled(text, part.tone, bold=part.bold) if isinstance(part, Styled) else text


def plain_text(blocks: Iterable[Block]) -> str:
    lines: list[str] = []
    for block in blocks:
        if isinstance(block, Table):
            lines += _columns(block.rows)
        else:
            lines.append(wrapped(str(block), block.indent) if block.always_wrap else str(block))
    return "\n".join(lines)


def _terminal_width() -> int:
    return get_terminal_size((_WIDTH, 0)).columns


def wrapped(text: str, indent: int = 2) -> str:
    """Wrap text to the terminal's width, indenting the continuation lines."""
    width = max(_terminal_width(), _NARROWEST)
    return fill(text, width, subsequent_indent=" " * indent, break_on_hyphens=False)


def _columns(rows: Sequence[Sequence[str]]) -> Iterator[str]:
    """Yield the lines of a plain table. If it is too wide, its widest columns are wrapped."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    while sum(widths) + 2 * (len(widths) - 1) > max(_terminal_width(), _NARROWEST):
        widths[widths.index(max(widths))] -= 1
    for row in rows:
        cells = [wrap(*cell, break_on_hyphens=False) for cell in zip(row, widths, strict=True)]
        for line in zip_longest(*cells, fillvalue=""):
            yield "  ".join(map(str.ljust, line, widths, strict=True)).rstrip()


def spans(names: Iterable[str]) -> list[str]:
    """Collapse consecutive node names into ranges, such as `prod-worker-1..20`."""
    runs: list[list[str]] = []
    for name in names:
        stem, _, number = name.rpartition("-")
        if runs and number.isdecimal() and runs[-1][-1] == f"{stem}-{int(number) - 1}":
            runs[-1].append(name)
        else:
            runs.append([name])
    return [
        span[0] + (f"..{span[-1].rpartition('-')[2]}" if len(span) > 1 else "") for span in runs
    ]
