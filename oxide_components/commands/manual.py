"""`oxide docs`: finds and prints the pages and sections of the manual."""

import re
from collections.abc import Iterator
from difflib import get_close_matches
from pathlib import Path
from typing import Final, NamedTuple

lazy from rich.console import Console
lazy from rich.syntax import Syntax

from oxide_components.errors import OxideError
from oxide_components.messages.own_command import spelled
from oxide_components.messages.redaction import show

_PACKAGED: Final = Path(__file__).with_name("pages")
"""setup.py copies the manual here. A checkout does not have this directory."""

_ROOT: Final = _PACKAGED if _PACKAGED.is_dir() else Path(__file__).parents[2]

PATTERNS: Final = (
    "README.md",
    "docs/*.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "CONTRIBUTING.md",
    "lab/README.md",
    "examples/*/README.md",
)
"""The files of the manual. setup.py and MANIFEST.in have the same list."""

_FOLDERS: Final = ("", "docs/", "examples/")
"""The directories that a citation may omit."""

_CITATION: Final = re.compile(
    r"""(?:\[.*\])?[\s(\[<`'"]*(?P<page>[^\s#,)\]>`'"]*)(?P<section>.*)""", re.DOTALL
)
"""Matches `PAGE#anchor` and `PAGE, 'Heading'`, also in brackets or as a Markdown link."""

_HEADING_OR_CODE: Final = re.compile(r"^```(?s:.*?)^```|^(#+) (.+)$", re.MULTILINE)
_TABLE: Final = re.compile(r"^(\|.*\n\|.*\n)((?:\|.*\n)+)", re.MULTILINE)
_NAMED_ROW: Final = re.compile(r'^.*<a id="([^"]+)".*\n', re.MULTILINE)


class _Heading(NamedTuple):
    start: int
    level: int
    title: str


def pages() -> dict[str, str]:
    """Return the Markdown of each page, by its path in the repository."""
    files = (*sorted(_ROOT.glob(pattern)) for pattern in PATTERNS)
    return {str(file.relative_to(_ROOT)): file.read_text("utf-8") for file in files}


def contents() -> str:
    """Return the list of pages with their titles."""
    titles = {path: next(_headings(text)).title for path, text in pages().items()}
    width = max(map(len, titles))
    return "".join(f"{path:<{width}}  {title}\n" for path, title in titles.items())


def look_up(citation: str) -> str:
    """Return the page or section that a message cites, or that a page links to."""
    parts = _CITATION.match(citation)
    name, section = parts.groups() if parts else ("", "")
    manual = pages()
    path = _page_named(name, manual)
    if path is None:
        raise OxideError(_unknown_page(citation, _short_name(name) or _anchor(section), manual))
    wanted = _anchor(section)
    if not wanted:
        return manual[path]
    known = sections(manual[path])
    # The anchor of a setting has dots and capitals.
    anchors = {_anchor(anchor): anchor for anchor in reversed(known)}
    exact = section.strip("#.,;)]")
    if anchor := exact if exact in known else anchors.get(wanted):
        return known[anchor]
    closest = get_close_matches(wanted, anchors, cutoff=0)
    names = ", ".join(f"{path}#{anchors[anchor]}" for anchor in closest)
    raise OxideError(f"{path} has no section {show(wanted)}; the closest are {names}")


def sections(page: str) -> dict[str, str]:
    """Return each section with its subsections, and each named table row, by GitHub's anchor."""
    headings = list(_headings(page))
    by_anchor: dict[str, str] = {}
    for index, heading in enumerate(headings):
        ends = (later.start for later in headings[index + 1 :] if later.level <= heading.level)
        anchor = first = _anchor(heading.title)
        repeats = 0
        while anchor in by_anchor:
            repeats += 1
            anchor = f"{first}-{repeats}"
        by_anchor[anchor] = page[heading.start : next(ends, None)].rstrip() + "\n"
    for head, rows in _TABLE.findall(page):
        for row in _NAMED_ROW.finditer(rows):
            by_anchor.setdefault(row[1], head + row[0])
    return by_anchor


def print_highlighted(markdown: str) -> None:
    """Add only colours. Rendering would break long commands into lines, and hide link targets."""
    text = Syntax(markdown, "markdown", theme="ansi_dark").highlight(markdown)
    Console().print(text, soft_wrap=True, end="")


def _headings(page: str) -> Iterator[_Heading]:
    for match in _HEADING_OR_CODE.finditer(page):
        if match[1]:
            yield _Heading(match.start(), len(match[1]), match[2])


def _anchor(title: str) -> str:
    return re.sub(r"[^\w\- ]", "", title.lower()).strip().replace(" ", "-")


def _short_name(path: str) -> str:
    """Drop the parts of a path that users may omit or add: `../Backups.md.` becomes `backups`."""
    name = path.lower().lstrip("./").rstrip("/.:;!?")
    return name.removesuffix(".md")


def _page_named(name: str, manual: dict[str, str]) -> str | None:
    """Find a page among the known ones. The user's name is never used to open a file."""
    paths = {_short_name(path): path for path in manual}
    short = _short_name(name)
    candidates = (f"{folder}{short}{end}" for end in ("", "/readme") for folder in _FOLDERS)
    return next((paths[candidate] for candidate in candidates if candidate in paths), None)


def _unknown_page(citation: str, wanted: str, manual: dict[str, str]) -> str:
    """Suggest pages and sections, because the user may have typed the name of either."""
    targets = {
        anchor.lower(): f"{path}#{anchor}"
        for path, page in reversed(manual.items())
        for anchor in sections(page)
    }
    targets |= {_short_name(path).removeprefix("docs/"): path for path in manual}
    closest = get_close_matches(wanted.removeprefix("docs/"), targets)
    names = ", ".join(targets[name] for name in closest)
    hint = f"the closest are {names}. " if closest else ""
    fix = spelled(f"{hint}`oxide docs` lists all pages")
    return f"the manual has no page {show(citation)}; {fix}"
