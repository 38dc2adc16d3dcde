"""The check for old words that `make lint` runs."""

import pytest

from scripts.check_words import findings, source_findings


@pytest.mark.parametrize(
    ("text", "hints"),
    [
        ("The firewall admits\nyou", ['"admits": write "allow"']),
        ("Take a snapshot\nof etcd", ['"snapshot of etcd": write "etcd snapshot"']),
        ("The cluster is well.", ['"is well": write "healthy, unhealthy"']),
        ("Open it in a text editor; the certificate authority is well known", []),
        ("Run `admit` as the recommended user", []),
    ],
)
def test_old_words_are_found_in_prose_only(text, hints):
    assert list(findings(text)) == hints


def test_messages_and_docstrings_are_checked_but_not_keys():
    source = '"""What it is."""\nkey = "refusal"\nmessage = f"{key} is no port"\n'

    assert [line for line, _ in source_findings(source)] == [1, 3]
