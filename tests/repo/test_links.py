"""Links in documents, messages and docstrings point to headings that exist."""

import re
from pathlib import Path

import pytest

from tests.support import ROOT

DOCUMENTS = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").glob("*.md"), ROOT / "lab" / "README.md"])
DOCUMENTS += sorted(ROOT.glob("examples/*/README.md"))
_PYTHON = sorted((ROOT / "oxide_components").rglob("*.py"))


def _text(file: Path) -> str:
    """Return the text without code, in which brackets and # have other meanings."""
    text = re.sub(r"^```.*?^```", "", file.read_text(), flags=re.DOTALL | re.MULTILINE)
    return re.sub(r"^ {4}.*", "", text, flags=re.MULTILINE)


def _headings(file: Path) -> list[str]:
    return re.findall(r"^#+ (.+)$", _text(file), re.MULTILINE)


def _anchors(file: Path) -> list[str]:
    """Return the explicit anchors and those that GitHub generates from headings."""
    headings = [re.sub(r"[^\w\- ]", "", one.lower()).replace(" ", "-") for one in _headings(file)]
    return [*headings, *re.findall(r'<a id="([^"]+)"', file.read_text())]


@pytest.mark.parametrize("file", DOCUMENTS, ids=lambda file: file.name)
def test_links_lead_somewhere(file: Path) -> None:
    text = _text(file)
    targets = re.findall(r"\]\(([^)\s]+)\)|^\[[^\]]+\]: (\S+)$", text, re.MULTILINE)
    broken = []
    for target in (inline or reference for inline, reference in targets):
        if re.match(r"https?://", target):
            continue
        path, _, anchor = target.partition("#")
        found = (file.parent / path).resolve() if path else file
        if not found.exists() or (anchor and anchor not in _anchors(found)):
            broken.append(target)
    assert broken == []


def test_messages_name_pages_and_headings_that_exist() -> None:
    headings = {file.name: _headings(file) for file in DOCUMENTS}
    broken = []
    for file in _PYTHON:
        # Join string literals that continue on the next line.
        text = re.sub(r'"\s*\n\s*f?"', "", file.read_text())
        for page, heading in re.findall(r"\bdocs/([\w-]+\.md)(?:, '?([A-Z][^')]+)[')])?", text):
            if page not in headings or (heading and heading not in headings[page]):
                broken.append(f"{file.name}: {page} {heading}")
    assert broken == []


def test_every_page_is_in_the_readme() -> None:
    readme = (ROOT / "README.md").read_text()
    pages = [f"docs/{file.name}" for file in (ROOT / "docs").glob("*.md")]

    assert [page for page in pages if f"({page})" not in readme] == []
