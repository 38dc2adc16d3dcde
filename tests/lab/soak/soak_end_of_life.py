"""
A cluster that was left alone: its versions are past their end of life, and Hetzner has retired all
of its server types. The tests build on each other.
"""

import json
import os
import re
from collections.abc import Callable

import pytest

from lab import api
from tests.lab.helpers.addons import ADDON_SETTINGS
from tests.lab.helpers.stacks import Stack

LATER = """
import datetime, sys
if any("oxide" in word or "pulumi" in word for word in sys.orig_argv):
    from oxide_components.common.facts import versions
    versions.today = lambda: datetime.date(2028, 6, 1)
"""


class AgedStack(Stack):
    """The program, the plugin and `oxide` compare the ends of support with a later date."""

    @property
    def env(self) -> dict[str, str]:
        path = os.pathsep.join([str(self.project / "later"), str(self.project)])
        return {**super().env, "PYTHONPATH": path}

    def advice(self) -> str:
        findings = json.loads(self.diagnose("--json").stdout)
        return "\n".join("{problem} -> {next_step}".format_map(finding) for finding in findings)


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> AgedStack:
    stack = new_stack(
        "retired",
        controlPlanes=1,
        workers=2,
        kubernetesVersion="1.35.4",
        workerPools=[{"name": "burst", "serverType": "cx43", "autoscale": {"max": 2}}],
        addons={"cloudController": ADDON_SETTINGS["cloudController"]},
    )
    stack.up()
    (stack.project / "later").mkdir()
    (stack.project / "later" / "sitecustomize.py").write_text(LATER)
    api.plan_fault(stack.lab, {"kind": "retired", "server_type": "cx*"})
    return AgedStack(stack.lab, stack.project, stack.name)


def test_a_targeted_firewall_update_works_despite_a_refused_scale_up(stack: AgedStack) -> None:
    stack.set_all({"workers": 3, "adminCidrs[1]": "198.51.100.7/32"})

    refused = stack.run("preview")
    stack.ok("up", "--yes", "--skip-preview", "--target", "**Firewall**")

    assert refused.code != 0
    assert re.search("error: .*cx33 .*can no longer be ordered", refused.text)
    rules = stack.cloud.firewalls.get_by_name("retired-control-plane").rules
    assert any("198.51.100.7/32" in rule.source_ips for rule in rules)


def test_a_scale_down_succeeds_with_warnings(stack: AgedStack) -> None:
    stack.set("workers", 1)

    text = stack.up().text

    assert stack.consistent_nodes() == ["retired-cp-1", "retired-worker-1"]
    assert "Kubernetes 1.35 reached its end of life" in text
    assert "cx43 can no longer be ordered" in text


def test_the_advice_of_diagnose_lets_the_cluster_grow_and_upgrade(stack: AgedStack) -> None:
    advice = stack.advice()
    assert "Talos 1.15 has community support only until" in advice
    (fallback,) = re.findall(r"add (\w+) to fallbackServerTypes", advice)
    (successor,) = re.findall(r"set the pool's serverType to (\w+)", advice)
    (version,) = re.findall(r"config set .*kubernetesVersion (\S+)`", advice)
    stack.set_all(
        {
            "fallbackServerTypes[0]": fallback,
            "workerPools": [{"name": "burst", "serverType": successor, "autoscale": {"max": 2}}],
            "kubernetesVersion": version,
            "workers": 2,
        }
    )

    stack.up()

    servers = stack.cloud.servers.get_all(label_selector="cluster=retired")
    assert sorted(server.server_type.name for server in servers) == [fallback, "cx33", "cx33"]
    assert "Kubernetes 1.35" not in stack.assert_healthy()


def test_a_restore_orders_the_fallback_of_a_removed_type(stack: AgedStack) -> None:
    stack.talosctl("-n", "10.0.0.11", "etcd", "snapshot", str(stack.project / "etcd.db"))
    api.plan_fault(stack.lab, {"kind": "removed_type", "server_type": "cx*"})
    stack.cloud.servers.get_by_name("retired-cp-1").delete().wait_until_finished()
    stack.set("backup.restoreFrom", "./etcd.db")
    stack.ok("refresh", "--yes", "--skip-preview", "--target", stack.server_urn("retired-cp-1"))

    stack.up()
    stack.unset("backup.restoreFrom")

    assert stack.cloud.servers.get_by_name("retired-cp-1").server_type.name == "cpx32"
    assert stack.members() == ["retired-cp-1"]


def test_without_an_image_a_node_is_removed_but_none_is_replaced(stack: AgedStack) -> None:
    stack.set_all({"talos.image": "os=deleted", "workers": 1})
    worker = stack.server_urn("retired-worker-1")

    assert "matches no snapshot" in stack.ok("up", "--yes").text
    refused = stack.run("up", "--yes", "--skip-preview", "--replace", worker)

    assert "so no server is replaced" in refused.text
    assert stack.cloud_objects()["servers"] == ["retired-cp-1", "retired-worker-1"]
    assert "its snapshot is gone" in stack.advice()


def test_a_destroy_works_after_hetzner_removed_every_server_type(stack: AgedStack) -> None:
    api.plan_fault(stack.lab, {"kind": "removed_type", "server_type": "*"})

    stack.ok("destroy", "--yes", "--skip-preview", "--run-program")

    assert stack.cloud_objects() == {}
