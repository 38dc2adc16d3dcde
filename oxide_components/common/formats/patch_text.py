"""
Parses the YAML of a machine config patch, and repairs the damage that editors or copying from a web
page can do to it.
"""

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import pairwise
from typing import Final

import yaml

from oxide_components.errors import LinePosition, Position

from . import go_yaml

_BLANKS: Final = "\u00a0\u1680\u2000-\u200b\u202f\u205f\u3000\ufeff"
"""
The Unicode spaces that web pages and word processors insert, for use in a regex character class.
YAML treats them as ordinary characters.
"""

_QUOTES: Final = "\u2018-\u201f\u00ab\u00bb"
"""
Typographic quotes, for use in a regex character class. YAML treats them as ordinary characters.
"""

_AROUND_VALUES: Final = re.compile(
    rf"^[ \t{_BLANKS}]*(?:-[ \t{_BLANKS}]+)*(?:[\w./-]+:(?=[ \t{_BLANKS}]))?[ \t{_BLANKS}]*"
    rf"|(?<![{_BLANKS}])[{_BLANKS}]++$",
    re.M,
)
"""
Matches the parts of a YAML line before and after its value. Unicode spaces in these parts can
safely be replaced. Those inside the value are content, and must stay.
"""

_BLOCK: Final = re.compile(r"[|>][-+0-9]*[ \t]*(?:#.*)?$", re.M)
"""
Matches the `|` or `>` that starts a YAML block scalar. Whitespace inside a block scalar is part of
the value, and must not be repaired.
"""

_PART: Final = re.compile(rf"(?:-|[\w./-]+:)[{_BLANKS}]")
"""
Matches a `-` or `key:` that is followed by a Unicode space instead of an ASCII space. YAML reads
such a line as a plain string, not as a list or mapping entry.
"""

_SLASH: Final = re.compile(r"(?<!\\)(?:\\\\)*\\/")

_FIXED_PROBLEM: Final = re.compile(
    r"(?:(?:did|could) not find )?expected (?:',' or '[]}]'|'[-:]'|<[a-z ]+>|key|node content)"
    r"|(?:mapping (?:keys|values)|block sequence entries) are not allowed"
    r"|found (?:unknown escape character|unexpected end of stream)"
    r"|found character that cannot start any token"
)
"""Matches the YAML parser's messages that are safe to show, because they do not quote the input."""

_CAUSES: Final = (
    ("[\0\ufffd]", "is not encoded as UTF-8", "save it as UTF-8"),
    (rf"^[ {_BLANKS}]*\t", "begins with a tab", "indent with spaces"),
    (
        f"[{_BLANKS}]",
        "has a Unicode space other than the plain one, such as a no-break space",
        "retype the line",
    ),
    (f"[{_QUOTES}]", "has typographic quotes", "use ASCII quotes"),
    (
        r"(?:^|[-:,\[])\s*\{\{|(?<!\$)[\[{][^\"']{0,200}\$\{",
        "has a placeholder, which Oxide does not fill in",
        "write the value itself",
    ),
)
"""
The characters that commonly make a patch's YAML invalid. Each entry is a regex, and the reason and
the fix to report to the user.
"""


def patch_text(patch: object) -> str | None:
    """
    Return the YAML string to pass to Talos for a user's config patch.

    A mapping is serialized. A string with invalid YAML is repaired if possible, for example by
    replacing Unicode spaces. Return None if `patch` is neither a string nor a mapping.
    """
    if isinstance(patch, Mapping):
        return go_yaml.dump(patch)
    if not isinstance(patch, str):
        return None
    text = patch.removeprefix("\ufeff")
    return next((reading for reading in _readings(text) if flaw(reading) is None), text)


def flaw(text: str) -> tuple[str, str, str] | None:
    """
    Return the first mistake that would make Talos reject or misread a patch's YAML, or None.

    The result is (position, reason, fix) for an error message, such as ("line 3", "begins with a
    tab", "indent with spaces").
    """
    try:
        documents = go_yaml.compose_all(text)
        go_yaml.load_all(text)
    except go_yaml.LimitError as error:
        return Position("the text"), str(error), "use fewer aliases or levels"
    except go_yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        last = max(len(text.rstrip().splitlines()), 1)
        if mark is None:
            return _cause(text, 0, last) or (Position("the text"), "is not YAML", "correct it")
        line = min(mark.line + 1, last)
        # Check the previous line too: the parser often reports a mistake at the end of one line as
        # being in the next line.
        return _cause(text, line - 2, line) or (LinePosition.of(line), *_parser_reason(error))
    defects = (*_flaws(text, node) for node in go_yaml.nodes(documents))
    return next(defects, None)


def _parser_reason(error: Exception) -> tuple[str, str]:
    """
    Return the (reason, fix) to report for a YAML parser error. Neither quotes the patch, because
    the patch may be a secret.
    """
    problem = f"{getattr(error, 'context', None) or ''} {getattr(error, 'problem', None) or ''}"
    if isinstance(error, go_yaml.DuplicateKeyError):
        key = f"the key {error.key}" if error.key in ("machine", "cluster") else "this line's key"
        return f"is not YAML: {key} is there twice", "merge the two entries"
    if re.search(r"\b(tag|alias|anchor)\b", problem):
        return (
            "is not YAML: a value begins with !, * or &, which YAML reads as a tag, alias or anchor",
            "put the value in quotes",
        )
    known = _FIXED_PROBLEM.search(problem)
    return f"is not YAML: {known[0] if known else 'cannot be read'}", "correct it"


def _flaws(text: str, node: yaml.Node) -> Iterator[tuple[str, str, str] | None]:
    """
    Yield (position, reason, fix) for each mistake in one YAML node of the patch `text`.

    May also yield None, if a line looks wrong but has none of the characters in `_CAUSES`.
    """
    start = node.start_mark
    line = LinePosition.of(start.line + 1)
    if isinstance(node, yaml.MappingNode):
        for key, _ in node.value:
            if re.search(f"[{_BLANKS}\ufffd]", str(key.value)):
                yield _cause(text, key.start_mark.line, key.start_mark.line + 1)
    elif node.tag == go_yaml.TIMESTAMP:
        yield line, "has a date where Talos expects a string", "put it in quotes"
    elif isinstance(node, yaml.ScalarNode):
        if node.style == '"' and _SLASH.search(text[start.index : node.end_mark.index]):
            yield line, "has a backslash before a slash, which is not a YAML escape", "remove it"
        if not node.style and _PART.match(node.value) and _begins_line(text, node):
            yield _cause(text, start.line, start.line + 1)


def _begins_line(text: str, node: yaml.Node) -> bool:
    start = node.start_mark
    return not text[start.index - start.column : start.index].strip(" -")


def doubts(text: str) -> Iterator[tuple[str, str, str]]:
    """
    Yield (position, reason, fix) for each part of a patch that is valid YAML but almost certainly a
    mistake, such as a value in typographic quotes.
    """
    for node in go_yaml.nodes(go_yaml.compose_all(text)):
        if isinstance(node, yaml.MappingNode):
            yield from _mapping_doubts(text, node)
        if not isinstance(node, yaml.ScalarNode) or node.value.isascii():
            continue
        line = LinePosition.of(node.start_mark.line + 1)
        if not node.style and re.fullmatch(f"[{_QUOTES}].*[{_QUOTES}]", node.value):
            yield line, "has typographic quotes, which YAML reads as letters", "use ASCII quotes"
        elif not node.style and re.search(f"^[{_BLANKS}]|[{_BLANKS}]$", node.value):
            yield (
                line,
                "has a Unicode space other than the plain one, such as a no-break space",
                "remove it",
            )
        elif "\ufffd" in node.value or _is_garbled(node.value):
            yield line, "has characters that a wrong encoding has garbled", "save it as UTF-8"


def _mapping_doubts(text: str, node: yaml.MappingNode) -> Iterator[tuple[str, str, str]]:
    if len(node.value) > go_yaml.MAX_KEYS:
        reason = f"begins a mapping with more than {go_yaml.MAX_KEYS} keys"
        yield LinePosition.of(node.start_mark.line + 1), reason, "use fewer"
    if not node.flow_style:
        return
    for key, value in node.value[1:]:
        if not text[key.end_mark.index : value.end_mark.index].lstrip().startswith(":"):
            reason = "has a comma in a value without quotes, which ends the value there"
            yield LinePosition.of(key.start_mark.line + 1), reason, "put the value in quotes"


def _is_garbled(text: str) -> bool:
    """Return whether a string looks like UTF-8 text that was wrongly decoded as Windows-1252."""
    try:
        return text.encode("cp1252").decode() != text
    except UnicodeError:
        return False


def _cause(text: str, first: int, end: int) -> tuple[str, str, str] | None:
    """
    Return (position, reason, fix) for the first line that has a character listed in `_CAUSES`, or
    None if no line has one.

    Only the lines with a 0-based index from `first` up to, but not including, `end` are searched.
    """
    lines = re.split("\r\n|[\r\n\x85\u2028\u2029]", text)
    for number in range(max(first, 0), min(end, len(lines))):
        for pattern, reason, fix in _CAUSES:
            if re.search(pattern, lines[number]):
                return LinePosition.of(number + 1), reason, fix
    return None


def _readings(text: str) -> Iterator[str]:
    """
    Yield the original text of a patch, then repaired versions of it. Only unambiguous repairs are
    made.
    """
    yield text
    with suppress(ValueError, RecursionError):
        # JSON has escapes that YAML lacks.
        if isinstance(document := json.loads(text), dict):
            yield go_yaml.dump(document)
    text = re.sub("\r\n?", "\n", text.replace("\0", "").lstrip("\ufffd\ufeff"))
    text = re.sub(r"^\s*```.*\n", "", text)
    text = re.sub(r"(?<!\s)([^\S\n]*+)\n\s*+```\s*$", r"\1", text)
    yield _dates_quoted(text)
    # Do not repair whitespace if tabs and spaces are mixed (the tab width is unknown), or if there
    # is a block scalar (its spaces are content).
    indents = re.findall(r"^([^\S\n]+)\S", text, re.M)
    has_tabs = any("\t" in indent for indent in indents)
    mixed = has_tabs and any(indent.strip("\t") for indent in indents)
    if not mixed and not _BLOCK.search(text):
        yield _dates_quoted(_AROUND_VALUES.sub(_with_plain_blanks, text))


def _with_plain_blanks(match: re.Match[str]) -> str:
    return re.sub(f"[{_BLANKS}]", " ", match[0].replace("\t", "  "))


def _dates_quoted(text: str) -> str:
    """Return the text with unquoted dates in quotes, so that Talos reads them as strings."""
    try:
        documents = go_yaml.compose_all(text)
    except go_yaml.YAMLError:
        return text
    dates = (node for node in go_yaml.nodes(documents) if node.tag == go_yaml.TIMESTAMP)
    bounds = [*sorted(date.start_mark.index for date in dates), len(text)]
    return text[: bounds[0]] + "".join(
        re.sub(r"^[\w:.+-]+(?: [\d:.]+)?", r"'\g<0>'", text[start:end])
        for start, end in pairwise(bounds)
    )
