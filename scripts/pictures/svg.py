"""Draws the text of a terminal as an SVG picture."""

import io
import re

from rich.console import CONSOLE_SVG_FORMAT, Console  # type: ignore[attr-defined]
from rich.text import Text

LABEL = "Lab output: Hetzner and the nodes are emulated"

_WITHOUT_WEB_FONTS = re.sub(r"\s*@font-face \{\{.*?\}\}", "", CONSOLE_SVG_FORMAT, flags=re.DOTALL)


def svg(text: Text, name: str, columns: int) -> str:
    console = Console(file=io.StringIO(), width=columns, record=True)
    console.print(text, no_wrap=True)
    return console.export_svg(title=LABEL, code_format=_WITHOUT_WEB_FONTS, unique_id=name)
