"""Drops the objects that errors of Kubernetes and Helm quote. They can hold anyone's secrets."""

import re
from typing import Final

OMITTED: Final = "[object omitted]"

_FIRST_KEY: Final = "(?:apiVersion|kind|metadata|spec|data|stringData)"
_START: Final = re.compile(
    rf"""
    (?P<command>`(?:kubectl|pulumi|talosctl)\ [^`]*+`)
    | (?<=Invalid\ value:\ ) (?:\\*+")? \[?\{{
    | (?:(?<!\\)\\*+")?
      (?:
        # JSON as Go writes it, or inside a string. Oxide's advice has a space after each colon.
        \{{ (?: "{_FIRST_KEY}":(?!\ ) | (?:\\++|\ ++)"{_FIRST_KEY}\\*+": )
        # Go's formats for maps and structs.
        | \bmap\[[\w./-]++:
        | \bmap\[string\](?:interface\ \{{\}}|[\w.\[\]]{{1,40}}+)\{{
        | (?<![\w.]) (?:&|(?:&|\[\])?[a-z]\w*+\.) [A-Z]\w*+\{{
      )
      # A setting's value that `redaction.show` has shortened.
      (?!.{{0,70}}\.\.\.\ )
    """,
    re.VERBOSE,
)
_DELIMITER: Final = re.compile(r'(?<!\\)\\*+"|[{}\[\]]')


def without_objects(text: str) -> str:
    return "\n".join(map(_line_without_objects, text.split("\n")))


def _line_without_objects(line: str) -> str:
    parts = []
    position = 0
    while start := _START.search(line, position):
        if start["command"]:
            parts.append(line[position : start.end()])
            position = start.end()
        else:
            parts += [line[position : start.start()], OMITTED]
            position = _end(line, start)
    return "".join([*parts, line[position:]])


def _end(line: str, start: re.Match[str]) -> int:
    """Return where the object's quotes and brackets close, or else the end of the line."""
    depth = 0
    open_quote = ""
    for match in _DELIMITER.finditer(line, start.start()):
        delimiter = match[0]
        if open_quote:
            if _closes(delimiter, open_quote):
                open_quote = ""
        elif delimiter.endswith('"'):
            open_quote = delimiter
        else:
            depth += 1 if delimiter in "{[" else -1
        if not (depth or open_quote) and match.end() > start.end():
            return match.end()
    return len(line)


def _closes(delimiter: str, open_quote: str) -> bool:
    """
    Return whether a delimiter ends the open string.

    Each level of quoting doubles the backslashes, also those at the end of a string.
    """
    return delimiter.endswith('"') and len(delimiter) % (2 * len(open_quote)) == len(open_quote)
