"""Text that users have typed stays text in suggested commands and in Markdown."""

import re
import subprocess
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from markdown_it import MarkdownIt

from oxide_components.commands.plan.command import Plan, as_text
from oxide_components.errors import Problem
from oxide_components.messages.config_commands import inside, remove_command, set_command

KEYS = ["it's", "a'$(touch ran)'b", "$(touch ran)", "a;touch ran", "a b", "*", "-x", "a\\b"]


@pytest.mark.parametrize("key", KEYS)
def test_a_shell_passes_the_key_of_a_command_unchanged(key: str, tmp_path: Path) -> None:
    nested = inside("cilium.values", key)
    for command, arguments in (
        (set_command(nested, "v"), ["set", "--path", nested, "v"]),
        (set_command(key, "v"), ["set", key, "v"]),
        (remove_command(nested), ["rm", "--path", nested]),
        (remove_command(key, whole=True), ["rm", key]),
    ):
        script = f"pulumi() {{ printf '%s\\n' \"$@\"; }}; {command.strip('`')}"
        process = subprocess.run(
            ["sh", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=True
        )

        assert [line for line in process.stdout.splitlines() if line != "--"] == [
            "config",
            *arguments,
        ]
    assert list(tmp_path.iterdir()) == []


def test_no_command_is_suggested_for_a_multiline_value() -> None:
    problem = Problem("a", "b", "is wrong", "correct it", correction=("a", "two\nlines"))

    assert problem.text() == "oxide:a: b is wrong; correct it"


PIECES = [
    *("<img src=x>", "<!--", "[a](b)", "![a](b)", "[a]: b", "**", "_", "~~", "`", "````", "\\"),
    *("&amp;", "#", "#1", "@a", "- ", "1. ", "> ", "|", "\n", " ", "a", "https://a.b/", "---"),
]
texts = st.lists(st.sampled_from(PIECES), min_size=1, max_size=8).map("".join).filter(str.strip)
PARSER = MarkdownIt("commonmark").enable(["table", "strikethrough"])


@given(texts)
def test_markdown_in_a_note_is_rendered_as_plain_text(text: str) -> None:
    plan = Plan(refused=(), obstacles=[text], notes=[text])

    tokens = PARSER.parse(as_text(plan, markdown=True))

    _, *items = (token.children or [] for token in tokens if token.type == "inline")
    assert len(items) == 2
    assert not [token for token in tokens if re.match("html|heading|block|fence|hr", token.type)]
    for item in items:
        assert {token.type for token in item} <= {"text", "code_inline"}
        shown = "".join(token.content for token in item)
        assert re.sub(r"[\s`\u200b]", "", shown) == re.sub(r"[\s`]", "", text)
        assert not [
            token for token in item if token.type == "text" and re.match("@a", token.content)
        ]


@given(texts)
def test_a_refusal_stays_inside_its_code_block(text: str) -> None:
    *_, block = PARSER.parse(as_text(Plan(refused=[text, "end"]), markdown=True))

    assert (block.type, block.content) == ("fence", f"{text}\nend\n")
