"""The journal's label."""

import re
from dataclasses import replace
from types import SimpleNamespace

import pytest

from oxide_components.cluster.nodes import journal
from oxide_components.cluster.nodes.journal import LABEL, Do, Entry
from tests.support.fakes.nodes.node_views import CONFIG, TALOS, node
from tests.support.fakes.nodes.node_views import LABEL as NODE_LABEL

HETZNER_VALUE = re.compile(r"[a-zA-Z0-9]([\w.-]{0,61}[a-zA-Z0-9])?")


def _server(labels):
    return SimpleNamespace(name="a", labels=labels, update=lambda labels: _server(labels))


@pytest.mark.parametrize("action", Do)
@pytest.mark.parametrize("talos", ["", "v1.14.0-beta.10"])
def test_an_entry_is_a_valid_label_and_keeps_the_other_labels(action, talos):
    entry = Entry(action=action, goal="0" * 8, installed_in="1" * 6, replaces_talos=talos)

    server = journal.write(_server({"team": "a"}), entry)

    assert HETZNER_VALUE.fullmatch(server.labels[LABEL])
    assert journal.entry_of(server) == entry
    assert journal.write(server, None).labels == {"team": "a"}


@pytest.mark.parametrize("value", ["", "true", "of-a-later-release_1_2_3_4_5"])
def test_an_unknown_label_value_is_read_as_await(value):
    assert journal.entry_of(_server({LABEL: value})).action == Do.AWAIT


def test_an_entry_that_is_too_long_loses_only_old_failures():
    tags = {"goal": "0" * 8, "configured_in": "1" * 6, "installed_in": "2" * 6}
    entry = Entry(action=Do.INSTALL, replaces_talos="v1.14.8", own_schematic="3" * 8, **tags)

    server = journal.write(_server({}), replace(entry, old_failures=".".join(["abcd"] * 9)))

    assert HETZNER_VALUE.fullmatch(server.labels[LABEL])
    assert journal.entry_of(server) == replace(entry, old_failures="abcd.abcd.abcd.")


def test_the_digest_ignores_only_the_kubernetes_version():
    changes = ({}, {"config": CONFIG.replace("1.35.4", "1.36.1")}, NODE_LABEL, TALOS)
    first, kubernetes, *others = (journal.digest(node("w1", change).wanted) for change in changes)

    assert first == kubernetes
    assert len({first, *others}) == 3
