"""
Clusters that releases created, with a resource of every type, keep working with the current code.
"""

import json
import os
import re
import signal
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from lab.instance import Lab
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.lab.helpers.addons import deploy_web, enable_addons, objects
from tests.lab.helpers.documented_restore import SNAPSHOT, take_snapshot
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.released_state import (
    WITH_OLD_FLAG,
    released_stack,
    untouched_nodes,
    use_checkout,
    use_release,
)
from tests.lab.helpers.request_counts import requests_without_changes
from tests.lab.helpers.stacks import Stack
from tests.lab.helpers.upgrade_results import running_versions
from tests.support.released import LAST, VERSIONS
from tests.support.soak import SOAK, only_in_soak

BEFORE_SAFE_DEFAULTS = "0.14.0"


@pytest.mark.parametrize("version", VERSIONS if SOAK else [VERSIONS[0], LAST])
def test_a_newer_oxide_touches_no_node_and_destroys_the_cluster(
    version: str, lab: Lab, tmp_path: Path
) -> None:
    stack = released_stack(lab, tmp_path, version, f"of-{version.replace('.', '-')}")
    use_checkout(stack.project)
    assert stack.reported_releases() == []
    with untouched_nodes(stack, version, is_encrypted=True):
        planned = stack.planned()
        stack.up()

    # Kubernetes' provider replaces each Secret that changes: the autoscaler's settings.
    replaced = {kind for operation, kind in planned if operation not in ("create", "update")}
    assert replaced <= {"kubernetes:core/v1:Secret", "oxide:index:Repairs"}
    assert stack.up().changes == {}
    assert stack.reported_releases() == []
    stack.destroy()
    assert stack.cloud_objects() == {}


def _policies(stack: Stack) -> set[str]:
    return {entry["reclaimPolicy"] for entry in objects(stack, "storageclasses")}


def test_a_cluster_from_before_the_safe_defaults_keeps_its_classes_even_in_a_new_stack(
    new_stack: Callable[..., Stack],
) -> None:
    old = new_stack("plain", controlPlanes=1, workers=1)
    use_release(old.project, BEFORE_SAFE_DEFAULTS)
    enable_addons(old, "cloudController", "csi")
    old.up()
    deploy_web(old, balancer=False)

    use_checkout(old.project)
    with untouched_nodes(old):
        assert [kind for _, kind in old.planned() if kind.startswith("kubernetes:")] == []
        assert "warning" not in old.up().text
    assert _policies(old) == {"Delete"}
    assert "wireguard" not in old.helm("-n", "kube-system", "get", "values", "cilium")
    old.ok("preview", "--refresh", "--expect-no-changes")

    take_snapshot(old)
    new = new_stack("restored", controlPlanes=1, workers=1, deleteVolumes=True)
    enable_addons(new, "cloudController", "csi")
    (new.project / "secrets.yaml").write_text(old.oxide("secrets").stdout)
    snapshot = str(old.project / SNAPSHOT)
    new.set_all({"backup.secretsFile": "./secrets.yaml", "backup.restoreFrom": snapshot})
    for server in old.cloud.servers.get_all(label_selector="cluster=plain"):
        server.power_off().wait_until_finished()
    new.up()
    new.unset("backup")
    new.ok("up", "--refresh", "--yes")
    assert _policies(new) == {"Delete"}

    new.set("addons.csi.reclaimPolicy", "Retain")
    refusal = new.run("preview")
    for command in set(re.findall(r"`kubectl (delete storageclass/\S+)`", refusal.text)):
        new.kubectl(*command.split())
    new.up()
    assert _policies(new) == {"Retain"}

    new.destroy()
    old.set("deleteVolumes", True)
    old.ok("up", "--yes", "--skip-preview", "--target=**::*-cloud-cleanup")
    old.destroy()


@only_in_soak
def test_an_update_without_changes_sends_no_more_requests_than_with_the_last_release(
    new_stack: Callable[..., Stack],
) -> None:
    """The cluster has no add-ons, because the cloud controller sends requests too."""
    stack = new_stack("counted", controlPlanes=1, workers=2)
    use_release(stack.project)
    stack.up()
    before = requests_without_changes(stack)

    use_checkout(stack.project)
    stack.up()

    assert requests_without_changes(stack) <= before
    stack.destroy()


@only_in_soak
def test_a_pause_repairs_the_controller_manager_that_an_upgrade_has_stopped(
    lab: Lab, tmp_path: Path
) -> None:
    """
    On Talos 1.14, the controller manager rejects the flag that these releases set. Without the
    controller manager, drained pods are not recreated.
    """
    stack = released_stack(lab, tmp_path, WITH_OLD_FLAG[-1], "half-way")
    file = stack.project / "cluster.json"
    newer = {"talos_version": DEFAULT_TALOS_VERSION}
    arguments = {**json.loads(file.read_text()), **newer}
    file.write_text(json.dumps(arguments))
    before = last_order(lab)
    process = stack.start("up", "--yes", "--skip-preview")
    eventually("the upgrade", lambda: of_stack(stack, "upgrade-end", after=before))
    time.sleep(30)
    os.killpg(process.pid, signal.SIGINT)
    text, _ = process.communicate(timeout=60)
    assert "kube-controller-manager is not ready" in text
    pod = ("-n", "kube-system", "get", "pod", "kube-controller-manager-half-way-cp-1")
    restarts = "-o=jsonpath={.status.containerStatuses[0].restartCount}"
    eventually("a crash", lambda: stack.kubectl(*pod, restarts).strip() not in ("", "0"))

    use_checkout(stack.project)
    file.write_text(json.dumps({**arguments, "rollout": {"pause": True}}))
    before = last_order(lab)
    assert re.search(r"node-cidr-mask-size-ipv4.* \(possibly rebooted\)", stack.up().text)
    assert of_stack(stack, "upgrade-begin", "reboot-begin", after=before) == []

    file.write_text(json.dumps(arguments))
    stack.up()
    assert set(running_versions(stack).values()) == {DEFAULT_TALOS_VERSION}
