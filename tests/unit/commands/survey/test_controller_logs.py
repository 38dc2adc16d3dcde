"""What `oxide status` reports if it cannot read a node's controller log."""

import json

import pytest

from oxide_components.commands.survey import cluster
from tests.support.fakes.nodes.controller_log import JSON_LINE, KUBELET, attempt


def test_a_slow_log_is_a_warning_and_leaves_the_nodes_healthy(demo, monkeypatch):
    monkeypatch.setattr(cluster, "_AFTER_ANSWER", 0)
    demo.machine("demo-worker-1")["log_hangs"] = True

    code, text = demo.run("status", "--json", "--timeout=4")

    status = json.loads(text)
    assert list(status["not_checked"]) == ["Talos logs"]
    assert [finding["subject"] for finding in status["findings"]] == ["Talos logs"]
    assert code == 0


@pytest.mark.parametrize("line", [JSON_LINE, "a line without the node's address"])
def test_a_log_in_an_unknown_format_makes_the_health_unknown(demo, line):
    demo.machine("demo-cp-1")["controller_log"] = [line]

    assert demo.status()["health"] == "unknown"


def test_a_stray_line_in_a_known_log_is_ignored(demo):
    demo.machine("demo-cp-1")["controller_log"] = [*attempt(KUBELET), "the rest of a long line"]

    assert demo.findings() == {}


def test_a_node_that_is_down_does_not_hide_the_logs_of_the_others(demo):
    demo.machine("demo-worker-1")["refuses"] = True

    assert "Talos logs" not in demo.status()["not_checked"]
