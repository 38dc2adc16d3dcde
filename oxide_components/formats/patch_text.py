"""
Parses the text of a machine config patch, and repairs damage from editors and from copying out of
web pages.
"""

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

import yaml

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
    rf"^[ \t{_BLANKS}]*(?:-[ \t{_BLANKS}]+)*(?:[\w./-]+:(?=[ \t{_BLANKS}]))?[ \t{_BLANKS}]*|[{_BLANKS}]+$",
    re.M,
)
"""
Matches the parts of a YAML line before and after its value. Unicode spaces can safely be replaced
only there, because inside the value they are content.
"""

_BLOCK: Final = re.compile(r"[|>][-+0-9]*[ \t]*(?:#.*)?$", re.M)
"""The start of a block scalar, whose spaces are content."""

_PART: Final = re.compile(rf"(?:-|[\w./-]+:)[{_BLANKS}]")
"""
Matches a `-` or `key:` that is followed by a Unicode space. YAML reads it as the start of a string
instead of a list or mapping entry.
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
    (f"[{_BLANKS}]", "has a Unicode space, as text from web pages often does", "retype the line"),
    (f"[{_QUOTES}]", "has typographic quotes", "use ASCII quotes"),
)
"""Patterns of characters that Talos cannot parse, each with the reason and the fix."""


def patch_text(patch: object) -> str | None:
    """Return a patch as the YAML that Talos gets. None if it is neither a string nor a mapping."""
    if isinstance(patch, Mapping):
        return go_yaml.dump(patch)
    if not isinstance(patch, str):
        return None
    text = patch.removeprefix("\ufeff")
    return next((one for one in _readings(text) if flaw(one) is None), text)


def flaw(text: str) -> tuple[str, str, str] | None:
    """
    Return (position, reason, fix) if Talos would reject or misread a patch's YAML, otherwise None.
    """
    try:
        documents = go_yaml.compose_all(text)
        go_yaml.load_all(text)
    except go_yaml.LimitError as error:
        return "the text", str(error), "use fewer aliases or levels"
    except go_yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        last = max(len(text.rstrip().splitlines()), 1)
        if mark is None:
            return _cause(text, 0, last) or ("the text", "is not YAML", "correct it")
        line = min(mark.line + 1, last)
        # The parser often reports a mistake at the end of a line in the next line.
        return _cause(text, line - 2, line) or (f"line {line}", *_parser_reason(error))
    return next((one for node in go_yaml.nodes(documents) for one in _flaws(text, node)), None)


def _parser_reason(error: Exception) -> tuple[str, str]:
    """Return reason and fix of a parser error, without quoting the text: it may be a secret."""
    problem = f"{getattr(error, 'context', None) or ''} {getattr(error, 'problem', None) or ''}"
    if twice := re.search("the key (.*) is there twice", problem, re.DOTALL):
        key = f"the key {twice[1]}" if twice[1] in ("machine", "cluster") else "this line's key"
        return f"is not YAML: {key} is there twice", "merge the two entries"
    if re.search(r"\b(tag|alias|anchor)\b", problem):
        return "is not YAML: a value begins with !, * or &", "put the value in quotes"
    known = _FIXED_PROBLEM.search(problem)
    return f"is not YAML: {known[0] if known else 'cannot be read'}", "correct it"


def _flaws(text: str, node: yaml.Node) -> Iterator[tuple[str, str, str] | None]:
    """Yield (position, reason, fix) for each mistake in one YAML node. Some items may be None."""
    start = node.start_mark
    line = f"line {start.line + 1}"
    if isinstance(node, yaml.MappingNode):
        for key, _ in node.value:
            if re.search(f"[{_BLANKS}\ufffd]", str(key.value)):
                yield _cause(text, key.start_mark.line, key.start_mark.line + 1)
    elif node.tag == go_yaml.TIMESTAMP:
        yield line, "has a date where Talos expects a string", "put it in quotes"
    elif isinstance(node, yaml.ScalarNode):
        before = text[start.index - start.column : start.index]
        if node.style == '"' and _SLASH.search(text[start.index : node.end_mark.index]):
            yield line, "has a backslash before a slash, which is not a YAML escape", "remove it"
        if not node.style and _PART.match(node.value) and not before.strip(" -"):
            yield _cause(text, start.line, start.line + 1)


def doubts(text: str) -> Iterator[tuple[str, str, str]]:
    """Yield line, reason and fix for valid YAML that is almost certainly a mistake."""
    for node in go_yaml.nodes(go_yaml.compose_all(text)):
        if isinstance(node, yaml.MappingNode):
            yield from _mapping_doubts(text, node)
        if not isinstance(node, yaml.ScalarNode) or node.value.isascii():
            continue
        line = f"line {node.start_mark.line + 1}"
        if not node.style and re.fullmatch(f"[{_QUOTES}].*[{_QUOTES}]", node.value):
            yield line, "has typographic quotes, which YAML reads as letters", "use ASCII quotes"
        elif not node.style and re.search(f"^[{_BLANKS}]|[{_BLANKS}]$", node.value):
            yield line, "has a Unicode space, as text from web pages often does", "remove it"
        elif "\ufffd" in node.value or _is_garbled(node.value):
            yield line, "has characters that a wrong encoding has garbled", "save it as UTF-8"


def _mapping_doubts(text: str, node: yaml.MappingNode) -> Iterator[tuple[str, str, str]]:
    if len(node.value) > go_yaml.MAX_KEYS:
        reason = f"begins a mapping with more than {go_yaml.MAX_KEYS} keys"
        yield f"line {node.start_mark.line + 1}", reason, "use fewer"
    for key, value in node.value[1:] if node.flow_style else ():
        if not text[key.end_mark.index : value.end_mark.index].lstrip().startswith(":"):
            reason = "has a comma in a value without quotes, which ends the value there"
            yield f"line {key.start_mark.line + 1}", reason, "put the value in quotes"


def _is_garbled(text: str) -> bool:
    """Whether a string is UTF-8 that was decoded as Windows-1252."""
    try:
        return text.encode("cp1252").decode() != text
    except UnicodeError:
        return False


def _cause(text: str, first: int, end: int) -> tuple[str, str, str] | None:
    """
    Return (position, reason, fix) for the first line in a range that has a known bad character.

    Return None if no line matches a pattern in `_CAUSES`.
    """
    lines = re.split("\r\n|[\r\n\x85\u2028\u2029]", text)
    for number in range(max(first, 0), min(end, len(lines))):
        for pattern, reason, fix in _CAUSES:
            if re.search(pattern, lines[number]):
                return f"line {number + 1}", reason, fix
    return None


def _readings(text: str) -> Iterator[str]:
    """
    Yield the original text of a patch, then repaired versions of it. Only unambiguous repairs are
    made.
    """
    yield text
    with suppress(ValueError, RecursionError):
        # JSON has escapes that YAML lacks.
        if isinstance(found := json.loads(text), dict):
            yield go_yaml.dump(found)
    text = re.sub("\r\n?", "\n", text.replace("\0", "").lstrip("\ufffd\ufeff"))
    text = re.sub(r"^\s*```.*\n|\n\s*```\s*$", "", text)
    yield _dates_quoted(text)
    # Do not repair whitespace if tabs and spaces are mixed (the tab width is unknown), or if there
    # is a block scalar (its spaces are content).
    indents = re.findall(r"^([^\S\n]+)\S", text, re.M)
    mixed = any("\t" in one for one in indents) and any(one.strip("\t") for one in indents)
    if not mixed and not _BLOCK.search(text):
        yield _dates_quoted(_AROUND_VALUES.sub(_with_plain_blanks, text))


def _with_plain_blanks(found: re.Match[str]) -> str:
    return re.sub(f"[{_BLANKS}]", " ", found[0].replace("\t", "  "))


def _dates_quoted(text: str) -> str:
    """Return the text with unquoted dates in quotes, so that Talos reads them as strings."""
    try:
        documents = go_yaml.compose_all(text)
    except go_yaml.YAMLError:
        return text
    dates = (node for node in go_yaml.nodes(documents) if node.tag == go_yaml.TIMESTAMP)
    for start in sorted((date.start_mark.index for date in dates), reverse=True):
        text = text[:start] + re.sub(r"^[\w:.+-]+(?: [\d:.]+)?", r"'\g<0>'", text[start:])
    return text
