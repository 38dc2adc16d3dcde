"""Draws the text of a terminal as an SVG picture."""

import io
import re

from rich.console import CONSOLE_SVG_FORMAT, Console  # type: ignore[attr-defined]
from rich.text import Text

LABEL = "Lab output: Hetzner and the nodes are emulated"

_WITHOUT_WEB_FONTS = re.sub(r"\s*@font-face \{\{.*?\}\}", "", CONSOLE_SVG_FORMAT, flags=re.DOTALL)

_FORMAT = _WITHOUT_WEB_FONTS.replace(' clip-path="url(#{unique_id}-clip-terminal)"', "")
"""Rich's clip path cuts off the bottom of the last line."""


def svg(text: Text, name: str, columns: int) -> str:
    console = Console(file=io.StringIO(), width=columns, record=True)
    console.print(_in_separate_words(text), no_wrap=True)
    return console.export_svg(title=LABEL, code_format=_FORMAT, unique_id=name)


def _in_separate_words(text: Text) -> Text:
    """Make Rich position each word: librsvg drops leading spaces, and ignores `textLength`."""
    words = text.copy()
    words.highlight_regex(" +", "conceal")
    return words
