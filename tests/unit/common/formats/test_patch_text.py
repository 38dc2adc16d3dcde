"""
Patches mangled by editors, Windows or web pages are read as intended, or rejected with the cause.
"""

import json

import pytest

from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.patch_text import patch_text
from oxide_components.settings.patches.machine_config_patches import (
    ineffective_patch,
    patch_problems,
)

PATCH = 'machine:\n  sysctls:\n    a: "1"\n  certSANs:\n    - b.example.com\n    - c.example.com\n'
DOCUMENTS = go_yaml.load_all(PATCH)


@pytest.mark.parametrize(
    "saved",
    [
        PATCH,
        "\ufeff" + PATCH,
        PATCH.replace("\n", "\r\n"),
        PATCH.replace("\n", "\r"),
        PATCH.replace("  ", "\t"),
        PATCH.replace("  ", "\t").replace("\n", "\r"),
        PATCH.replace(" ", "\u00a0"),
        PATCH.replace("  ", "\u2003\u2003"),
        PATCH.replace("\n", "\u00a0\n\t\n"),
        # As `pulumi config set` stores a file in UTF-16.
        "\ufffd\ufffd" + "".join(f"{letter}\0" for letter in PATCH),
        f"```yaml\n{PATCH}```\n",
        json.dumps(DOCUMENTS[0], indent="\t"),
        "---\n" + PATCH + "...\n",
    ],
)
def test_a_patch_with_mangled_whitespace_or_encoding_is_repaired(saved: str) -> None:
    text = patch_text(saved)

    assert text is not None
    assert go_yaml.load_all(text) == DOCUMENTS
    assert patch_problems(text, "demo") == list(ineffective_patch(text, worker=True)) == []


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("2026-12-20", "2026-12-20"),
        ("2026-1-5 # since", "2026-1-5"),
        ("2026-12-20 03:04:05", "2026-12-20 03:04:05"),
        ("M\u00fcnchen", "M\u00fcnchen"),
    ],
)
def test_an_unquoted_date_stays_a_string(value: str, expected: str) -> None:
    """Talos rejects an unquoted date in a string field."""
    text = patch_text(f"machine:\n  nodeLabels:\n    \u00e4: \u00e4\n    a: {value}\n") or ""

    assert go_yaml.load(text)["machine"]["nodeLabels"]["a"] == expected
    assert patch_problems(text, "demo") == []


def test_escapes_of_json_that_yaml_lacks_are_read() -> None:
    text = patch_text('{"machine": {"sysctls": {"a": "\\ud83d\\ude00 b\\/c"}}}') or ""

    assert go_yaml.load(text) == {"machine": {"sysctls": {"a": "\U0001f600 b/c"}}}


@pytest.mark.parametrize(
    "text",
    [
        "machine:\n  files:\n    - content: |\n        a:\u00a0b\n        \tc\n      path: /a\n",
        'machine:\n  nodeAnnotations:\n    a: see:\u00a0b\n    b: "\u00a0"\n    c: 1.10 # \t\n',
    ],
)
def test_whitespace_inside_a_string_is_preserved(text: str) -> None:
    assert patch_text(text) == text
    assert patch_problems(text, "demo") == []


@pytest.mark.parametrize(
    ("text", "line", "reason"),
    [
        (PATCH.replace("    a", "\ta"), "line 3", "begins with a tab"),
        (PATCH.replace("  ", "\t") + "\tfiles: [{content: |\n\t\t\tx", "line 2", "with a tab"),
        (PATCH + 'machine: {a: "hush"}', "line 7", "the key machine is there twice"),
        (PATCH.replace("sys", "s\ufffds"), "line 2", "UTF-8"),
        (PATCH.replace('"1"', '"a\\/b"'), "line 3", "a backslash before a slash"),
        (PATCH.replace('"1"', "hush: x"), "line 3", "mapping values are not allowed"),
        (PATCH.replace('"1"', "!hush"), "line 3", "is not YAML"),
        (PATCH.replace('"1"', "!!int hush"), "the text", "is not YAML"),
        ("machine: [hush", "line 1", "is not YAML"),
        ("// hush\n" + json.dumps(DOCUMENTS[0]), "line 2", "is not YAML"),
        ("hush", "the text", "is not a patch"),
        ('[{"op": "add", "path": "/machine/token", "value": "hush"}]', "the text", "JSON patch"),
    ],
)
def test_a_malformed_patch_is_rejected_with_line_and_cause(
    text: str, line: str, reason: str
) -> None:
    (problem,) = patch_problems(text, "demo")

    assert problem.value == line
    assert reason in problem.reason
    assert "hush" not in str(problem).replace("!hush", "")


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("\u201c1\u201d", "typographic quotes"),
        ("\u201e1\u201c", "typographic quotes"),
        ("b\u00a0", "Unicode space"),
        ("M\ufffdnchen", "wrong encoding"),
        ("M\u00c3\u00bcnchen", "wrong encoding"),
    ],
)
def test_typographic_quotes_and_garbled_characters_only_warn(value: str, reason: str) -> None:
    """Existing clusters may have it, so it does not make the patch invalid."""
    text = PATCH.replace('"1"', value)
    (warning,) = ineffective_patch(text, worker=True)

    assert patch_problems(text, "demo") == []
    assert warning.value == "line 3"
    assert reason in warning.reason
