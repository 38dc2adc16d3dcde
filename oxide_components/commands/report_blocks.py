"""The lines and tables of which a report consists."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Self


class Tone(StrEnum):
    """The meaning of a piece of text. The value is its color."""

    PLAIN = "default"
    HEALTHY = "green"
    WARNING = "yellow"
    HARM = "red"


class Styled(str):
    """A string that a terminal shows in a style. String operations return a plain `str`."""

    tone: Tone
    bold: bool

    def __new__(cls, text: str, tone: Tone = Tone.PLAIN, *, bold: bool = False) -> Self:
        styled = super().__new__(cls, text)
        styled.tone = tone
        styled.bold = bold
        return styled


class Line:
    """A paragraph. If it is wrapped, its continuation lines start at the column `indent`."""

    def __init__(self, *parts: str, indent: int = 2, always_wrap: bool = False) -> None:
        self.parts = parts
        self.indent = indent
        self.always_wrap = always_wrap

    def __str__(self) -> str:
        return "".join(self.parts)


@dataclass(frozen=True)
class Table:
    rows: Sequence[Sequence[str]]
    """The first row is the header, and the first column identifies a row."""


Block = Line | Table
