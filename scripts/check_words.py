"""
Report words that users would not search for, in the manual and in the product's strings.

    .venv/bin/python -m scripts.check_words

The strings include messages, help texts and docstrings.
"""

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[1]

REPLACEMENTS = {
    r"admit(s|ted)?": "allow",
    r"anew": "again, recreate",
    r"somebody|nobody|everybody|anybody": "a user, no address, the internet",
    r"for people": "human-readable, for users",
    r"to be had|cannot be had": "available",
    r"living (cluster|node)s?": "running, existing",
    r"mend(s|ed)?|ways? out": "fix",
    r"snapshots? of etcd": "etcd snapshot",
    r"members? of etcd": "etcd member",
    r"(is|are) (well|unwell)(?![ -]\w)": "healthy, unhealthy",
    r"is no (file|port|number|list|mapping|name|address|range|version)": "is not a valid ...",
    r"a text(?! \w+or| file)": "a string",
    r"the makers": "upstream",
    r"authorit(y|ies)(?<!certificate authority)(?<!certificate authorities)(?![-_])": "CA",
    r"refusals?": "error, validation error",
    r"sign of life": "response, lease renewal",
}
"""Patterns of old words, and what to write instead."""

_PATTERNS = {re.compile(rf"\b({old})\b", re.IGNORECASE): new for old, new in REPLACEMENTS.items()}
_RIDDLE = re.compile(r"\s*(What|Why) ")
_CODE = re.compile(r"`[^`\n]*`")


def findings(text: str) -> Iterator[str]:
    """Yield a hint for each old word in a text, outside of code spans."""
    prose = " ".join(_CODE.sub("", text).split())
    for pattern, new in _PATTERNS.items():
        if match := pattern.search(prose):
            yield f'"{match[0]}": write "{new}"'


def source_findings(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line and the hint for each finding in the strings of a Python module."""
    for node in ast.walk(ast.parse(source)):
        match node:
            # A string without a space is a key or a name.
            case ast.Constant(value=str(text)) if " " in text:
                yield from ((node.lineno, hint) for hint in findings(text))
            case ast.Expr(value=ast.Constant(value=str(text))) if _RIDDLE.match(text):
                yield node.lineno, 'docstring begins with "What" or "Why": name the noun'


def report() -> Iterator[str]:
    """Yield one line for each finding in the repository."""
    for path in (ROOT / "bin" / "new", *sorted(ROOT.glob("oxide_components/**/*.py"))):
        for line, hint in source_findings(path.read_text()):
            yield f"{path.relative_to(ROOT)}:{line}: {hint}"
    pages = ("*.md", "docs/*.md", "template/*.md", "examples/*/README.md")
    for path in (path for pattern in pages for path in sorted(ROOT.glob(pattern))):
        for line, text in enumerate(path.read_text().splitlines(), start=1):
            yield from (f"{path.relative_to(ROOT)}:{line}: {hint}" for hint in findings(text))


if __name__ == "__main__":
    sys.exit("\n".join(report()) or None)
