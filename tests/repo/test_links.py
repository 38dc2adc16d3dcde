"""Links in the manual and citations in the package lead to a page or section of `oxide docs`."""

import ast
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from oxide_components.commands.manual import look_up, pages, sections
from oxide_components.errors import OxideError
from tests.support import ROOT

PAGES = pages()

_CITATION = re.compile(
    r"(?<![\w/-])(?:docs/[\w-]+|(?:[a-z]+/)*[A-Z]+)\.md\b"
    r"(?:#[\w.-]+|, '[^']+'|, [A-Z][^)\n]+(?=\)))?"
)


def _links(page: str) -> list[str]:
    """Return the relative links outside of code, in which brackets have other meanings."""
    text = re.sub(r"^```(?s:.*?)^```|^ {4}.*", "", page, flags=re.MULTILINE)
    targets = re.findall(r"\]\(([^)\s]+)\)|^\[[^\]]+\]: (\S+)$", text, re.MULTILINE)
    return [link for link in map("".join, targets) if not re.match(r"https?://", link)]


@pytest.mark.parametrize("page", PAGES)
def test_relative_links_and_anchors_resolve(page: str) -> None:
    for link in _links(PAGES[page]):
        path, _, anchor = link.partition("#")
        target = os.path.normpath(Path(page).parent / path) if path else page
        assert (ROOT / target).exists(), link
        if anchor or target.endswith(".md"):
            expected = sections(PAGES[target])[anchor] if anchor else PAGES[target]
            assert look_up(link if path else f"{page}{link}") == expected, link


def _texts(file: Path) -> Iterator[str]:
    """Yield a file's text. Python's parser joins the literals of a string that spans lines."""
    text = file.read_text()
    if file.suffix != ".py" or not re.search(r"docs/|\.md", text):
        yield text
        return
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield " ".join(node.value.split())


def test_oxide_docs_finds_every_citation_in_the_package() -> None:
    paths = [*(ROOT / "oxide_components").rglob("*"), *(ROOT / "template").rglob("*")]
    files = [path for path in paths if path.is_file() and "__pycache__" not in path.parts]
    citations = {
        citation: file
        for file in files
        for text in _texts(file)
        for citation in _CITATION.findall(text)
    }
    broken = []
    for citation, file in citations.items():
        try:
            look_up(citation)
        except OxideError as error:
            broken.append(f"{file.relative_to(ROOT)}: {error}")

    assert len(citations) > 20
    assert broken == []


def test_every_page_is_in_the_readme() -> None:
    readme = (ROOT / "README.md").read_text()
    pages = [f"docs/{file.name}" for file in (ROOT / "docs").glob("*.md")]

    assert [page for page in pages if f"({page})" not in readme] == []
