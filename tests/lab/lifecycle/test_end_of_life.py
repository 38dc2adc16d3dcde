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
from tests.lab.helpers.addons import ALL
from tests.lab.helpers.stacks import Stack
from tests.support.soak import only_in_soak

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
def aged(new_stack: Callable[..., Stack]) -> AgedStack:
    stack = new_stack(
        "retired",
        controlPlanes=1,
        workers=2,
        kubernetesVersion="1.35.4",
        workerPools=[{"name": "burst", "serverType": "cx43", "autoscale": {"max": 2}}],
        addons={"cloudController": ALL["cloudController"]},
    )
    stack.up()
    (stack.project / "later").mkdir()
    (stack.project / "later" / "sitecustomize.py").write_text(LATER)
    api.plan_fault(stack.lab, {"kind": "retired", "server_type": "cx*"})
    return AgedStack(stack.lab, stack.project, stack.name)


def test_the_firewall_changes_even_beside_a_refused_scale_up(aged: AgedStack) -> None:
    aged.set_all({"workers": 3, "adminCidrs[1]": "198.51.100.7/32"})

    refused = aged.run("preview")
    aged.ok("up", "--yes", "--skip-preview", "--target", "**Firewall**")

    assert refused.code != 0
    assert re.search("error: .*cx33 .*can no longer be ordered", refused.text)
    rules = aged.cloud.firewalls.get_by_name("retired-control-plane").rules
    assert any("198.51.100.7/32" in rule.source_ips for rule in rules)


def test_a_scale_down_succeeds_with_warnings(aged: AgedStack) -> None:
    aged.set("workers", 1)

    text = aged.up().text

    assert aged.agreed() == ["retired-cp-1", "retired-worker-1"]
    assert "Kubernetes 1.35 reached its end of life" in text
    assert "cx43 can no longer be ordered" in text


def test_the_advice_of_diagnose_lets_the_cluster_grow_and_upgrade(aged: AgedStack) -> None:
    advice = aged.advice()
    assert "Talos 1.14 has community support only until" in advice
    (fallback,) = re.findall(r"add (\w+) to fallbackServerTypes", advice)
    (successor,) = re.findall(r"set the pool's serverType to (\w+)", advice)
    (version,) = re.findall(r"config set .*kubernetesVersion (\S+)`", advice)
    aged.set_all(
        {
            "fallbackServerTypes[0]": fallback,
            "workerPools": [{"name": "burst", "serverType": successor, "autoscale": {"max": 2}}],
            "kubernetesVersion": version,
            "workers": 2,
        }
    )

    aged.up()

    servers = aged.cloud.servers.get_all(label_selector="cluster=retired")
    assert sorted(server.server_type.name for server in servers) == [fallback, "cx33", "cx33"]
    assert "Kubernetes 1.35" not in aged.assert_healthy()


@only_in_soak
def test_a_restore_orders_the_fallback_of_a_removed_type(aged: AgedStack) -> None:
    aged.talosctl("-n", "10.0.0.11", "etcd", "snapshot", str(aged.project / "etcd.db"))
    api.plan_fault(aged.lab, {"kind": "removed_type", "server_type": "cx*"})
    aged.cloud.servers.get_by_name("retired-cp-1").delete().wait_until_finished()
    aged.set("backup.restoreFrom", "./etcd.db")
    aged.ok("refresh", "--yes", "--skip-preview", "--target", aged.server_urn("retired-cp-1"))

    aged.up()
    aged.unset("backup.restoreFrom")

    assert aged.cloud.servers.get_by_name("retired-cp-1").server_type.name == "cpx32"
    assert aged.members() == ["retired-cp-1"]


@only_in_soak
def test_without_an_image_a_node_is_removed_but_none_is_replaced(aged: AgedStack) -> None:
    aged.set_all({"talos.image": "os=deleted", "workers": 1})
    worker = aged.server_urn("retired-worker-1")

    assert "matches no snapshot" in aged.ok("up", "--yes").text
    refused = aged.run("up", "--yes", "--skip-preview", "--replace", worker)

    assert "so no server is replaced" in refused.text
    assert aged.cloud_objects()["servers"] == ["retired-cp-1", "retired-worker-1"]
    assert "its snapshot is gone" in aged.advice()


def test_a_destroy_needs_none_of_the_types(aged: AgedStack) -> None:
    api.plan_fault(aged.lab, {"kind": "removed_type", "server_type": "*"})

    aged.ok("destroy", "--yes", "--skip-preview", "--run-program")

    assert aged.cloud_objects() == {}
