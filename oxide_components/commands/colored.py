"""
Show a report on a terminal, in color and fitted to its width.

The wrapping and the tables of `rich` split or crop what does not fit. Here, a word or a command is
never split: if it is too long, the terminal continues it in the next row, and copies it as a whole.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest
from typing import Final

from rich.cells import cell_len
from rich.console import Console
from rich.style import Style
from rich.text import Text

from .report_blocks import Block, Styled, Table

_COMMAND: Final = re.compile(r"`[^`]+`")
_WORD: Final = re.compile(rf'(?:{_COMMAND.pattern}|(?<!\\)"(?:[^"\\`]|\\.)*"|\S)+')
"""Commands and quoted values count as words, because users copy them."""
_GAP: Final = "  "
_NARROWEST_PROSE: Final = 14
"""The width below which a column is not narrowed, even if its words are shorter."""

_Column = Sequence[Text]


def print_colored(blocks: Iterable[Block], width: int) -> None:
    console = Console(force_terminal=True, color_system="standard", soft_wrap=True)
    for block in blocks:
        if isinstance(block, Table):
            lines = _table(block, width)
        else:
            lines = _wrapped(_text(*block.parts), width, block.indent)
        console.print(Text("\n").join(lines))


def _text(*parts: str) -> Text:
    text = Text()
    for part in parts:
        style = Style(color=part.tone, bold=part.bold) if isinstance(part, Styled) else None
        text.append(part, style)
    text.highlight_regex(_COMMAND, "cyan")
    return text


def _wrapped(text: Text, width: int, indent: int = 0) -> Iterator[Text]:
    margin = ""
    start = end = 0
    for word in _WORD.finditer(text.plain):
        # A bullet or a label stays with its first word.
        has_words = cell_len(margin + text.plain[start:end]) > indent
        if has_words and cell_len(margin + text.plain[start : word.end()]) > width:
            yield Text(margin) + text[start:end]
            margin = " " * indent
            start = word.start()
        end = word.end()
    yield Text(margin) + text[start:end]


def _table(table: Table, width: int) -> Iterator[Text]:
    """
    Yield the lines of a table.

    Columns that do not fit continue in another table below, which repeats the first column.
    """
    names, *others = (
        [_text(Styled(title, bold=True)), *map(_text, cells)]
        for title, *cells in zip(*table.rows, strict=True)
    )
    columns = [names]
    for column in others:
        if not any(column[1:]):
            continue
        if len(columns) > 1 and _total([*map(_narrowest, [*columns, column])]) > width:
            yield from _rows(columns, width)
            yield Text()
            columns = [names]
        columns.append(column)
    yield from _rows(columns, width)


def _rows(columns: Sequence[_Column], width: int) -> Iterator[Text]:
    widths = _widths(columns, width)
    for row in zip(*columns, strict=True):
        for cells in zip_longest(*map(_wrapped, row, widths, strict=True), fillvalue=Text()):
            line = Text()
            for cell, cell_width in zip(cells, widths, strict=True):
                line += cell + " " * (cell_width - cell.cell_len) + _GAP
            line.rstrip()
            yield line


def _widths(columns: Sequence[_Column], width: int) -> list[int]:
    """Narrow the widest columns until the table fits, or none can be narrowed."""
    widths = [*map(_widest, columns)]
    limits = [*map(_narrowest, columns)]
    while _total(widths) > width and widths != limits:
        flexible = (index for index, limit in enumerate(limits) if widths[index] > limit)
        widths[max(flexible, key=widths.__getitem__)] -= 1
    return widths


def _widest(column: _Column) -> int:
    return max(cell.cell_len for cell in column)


def _narrowest(column: _Column) -> int:
    words = (cell_len(word) for cell in column for word in _WORD.findall(cell.plain))
    return max([min(_widest(column), _NARROWEST_PROSE), *words])


def _total(widths: Sequence[int]) -> int:
    return sum(widths) + len(_GAP) * (len(widths) - 1)
