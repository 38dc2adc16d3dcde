"""
Clusters that releases created, with a resource of every type, keep working with the current code.
"""

import json
import os
import re
import shlex
import signal
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from lab.instance import Lab
from oxide_components.common.facts.firewall_rules import OPEN_FIREWALL
from oxide_components.common.facts.naming import ENCRYPTION_SECRET
from tests.lab.helpers.addons import database, deploy_web, enable_addons, objects, save_passphrase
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
from tests.lab.helpers.stacks import PREVIOUS_IMAGE, PREVIOUS_TALOS, Stack
from tests.lab.helpers.upgrade_results import running_versions
from tests.support.released import LAST, VERSIONS, by_number
from tests.support.soak import SOAK, only_in_soak

BEFORE_SAFE_DEFAULTS = "0.14.0"
BEFORE_ENCRYPTED_DEFAULT = "0.15.0"
FIRST_IN_TODAYS_ORDER = "0.8.0"
"""Pulumi cannot skip a resource whose recorded dependencies are now declared after it."""
IS_DEFAULT = "storageclass.kubernetes.io/is-default-class"
ADDRESS = "127.200.0.1/32"
OWN_PROVIDER = """
import pulumi_kubernetes

options = pulumi.ResourceOptions(depends_on=[cluster])
pulumi_kubernetes.Provider("own", kubeconfig=cluster.kubeconfig, opts=options)
"""


def _repair_lockout(stack: Stack, version: str) -> None:
    """Run the manual's repair in a program whose own provider depends on the whole cluster."""
    program = stack.project / "__main__.py"
    program.write_text(program.read_text() + OWN_PROVIDER)
    file = stack.project / "cluster.json"
    arguments = json.loads(file.read_text())
    file.write_text(json.dumps({**arguments, "admin_cidrs": [*arguments["admin_cidrs"], ADDRESS]}))

    if by_number(version) >= by_number(FIRST_IN_TODAYS_ORDER):
        stack.ok(*shlex.split(OPEN_FIREWALL)[1:], "--yes")
    else:
        opened = stack.oxide("firewall", "open", "--address", ADDRESS.removesuffix("/32"))
        assert opened.returncode == 0, opened.stderr

    rules = [rule for firewall in stack.cloud.firewalls.get_all() for rule in firewall.rules]
    assert any(ADDRESS in rule.source_ips for rule in rules)


@pytest.mark.parametrize("version", VERSIONS if SOAK else [VERSIONS[0], LAST])
def test_a_newer_oxide_touches_no_node_and_destroys_the_cluster(
    version: str, lab: Lab, tmp_path: Path
) -> None:
    stack = released_stack(lab, tmp_path, version, f"of-{version.replace('.', '-')}")
    use_checkout(stack.project)
    assert stack.reported_releases() == []
    with untouched_nodes(stack, version, is_encrypted=True):
        _repair_lockout(stack, version)
        planned = stack.planned()
        stack.up()

    # Kubernetes' provider replaces each Secret that changes: the autoscaler's settings.
    replaced = {kind for operation, kind in planned if operation not in ("create", "update")}
    assert replaced <= {"kubernetes:core/v1:Secret", "oxide:index:Repairs"}
    assert stack.up().changes == {}
    assert stack.reported_releases() == []
    stack.destroy()
    assert stack.cloud_objects() == {}


def _power_off(stack: Stack) -> None:
    for server in stack.cloud.servers.get_all(label_selector=f"cluster={stack.name}"):
        server.power_off().wait_until_finished()


def _classes(stack: Stack) -> dict[str, tuple[str, bool]]:
    """The policy of each storage class, and whether it is the default one."""
    return {
        entry["metadata"]["name"]: (
            entry["reclaimPolicy"],
            entry["metadata"]["annotations"][IS_DEFAULT] == "true",
        )
        for entry in objects(stack, "storageclasses")
    }


def _passphrase(stack: Stack) -> str:
    return stack.kubectl(
        "-n", "kube-system", "get", "secret", ENCRYPTION_SECRET, "-o=jsonpath={.data}"
    )


@pytest.mark.parametrize(
    ("version", "is_encrypted"),
    [
        (BEFORE_SAFE_DEFAULTS, True),
        pytest.param(BEFORE_SAFE_DEFAULTS, False, marks=only_in_soak),
        pytest.param(BEFORE_ENCRYPTED_DEFAULT, True, marks=only_in_soak),
        pytest.param(BEFORE_ENCRYPTED_DEFAULT, False, marks=only_in_soak),
    ],
)
def test_a_cluster_from_before_the_safe_defaults_keeps_its_classes_even_in_a_new_stack(
    new_stack: Callable[..., Stack], version: str, is_encrypted: bool
) -> None:
    suffix = f"{version.split('.')[1]}-{int(is_encrypted)}"
    old = new_stack(f"plain-{suffix}", controlPlanes=1, workers=1, talos__image=PREVIOUS_IMAGE)
    use_release(old.project, version)
    enable_addons(old, "cloudController", "csi")
    if not is_encrypted:
        old.unset("addons.csi.encryptedStorageClass")
    old.up()
    old.apply(*database("plain"))
    if is_encrypted:
        deploy_web(old, balancer=False)
    eventually("the volumes", lambda: len(objects(old, "pv")) == 1 + is_encrypted)
    classes = _classes(old)

    use_checkout(old.project)
    with untouched_nodes(old):
        assert [kind for _, kind in old.planned() if kind.startswith("kubernetes:")] == []
        assert "warning" not in old.up().text
    assert _classes(old) == classes
    assert (ENCRYPTION_SECRET in old.kubectl("-n", "kube-system", "get", "secrets")) == is_encrypted
    values = old.helm("-n", "kube-system", "get", "values", "cilium")
    assert ("wireguard" in values) == (version != BEFORE_SAFE_DEFAULTS)
    old.ok("preview", "--refresh", "--expect-no-changes")

    passphrase = _passphrase(old) if is_encrypted else None
    take_snapshot(old)
    new = new_stack(f"restored-{suffix}", controlPlanes=1, workers=1, deleteVolumes=True)
    enable_addons(new, "cloudController", "csi")
    new.unset("addons.csi.encryptedStorageClass")
    (new.project / "secrets.yaml").write_text(old.oxide("secrets").stdout)
    snapshot = str(old.project / SNAPSHOT)
    new.set_all({"backup.secretsFile": "./secrets.yaml", "backup.restoreFrom": snapshot})
    _power_off(old)
    new.up()
    new.unset("backup")
    new.ok("up", "--refresh", "--yes")
    assert _classes(new) == {"hcloud-volumes-encrypted": ("Retain", False)} | classes
    assert passphrase in (None, _passphrase(new))

    new.set("addons.csi.reclaimPolicy", "Retain")
    refusal = new.run("preview")
    for command in set(re.findall(r"`kubectl (delete storageclass/\S+)`", refusal.text)):
        new.kubectl(*command.split())
    new.up()
    assert {policy for policy, _ in _classes(new).values()} == {"Retain"}

    # While the restored cluster runs, it can attach a volume of the old one at any moment. The
    # destroy would then rightly ask to save the passphrase for that volume too.
    _power_off(new)
    save_passphrase(new)
    new.destroy()
    old.set("deleteVolumes", True)
    old.ok("up", "--yes", "--skip-preview", "--target=**::*-cloud-cleanup")
    old.destroy()


@only_in_soak
def test_an_update_without_changes_sends_no_more_requests_than_with_the_last_release(
    new_stack: Callable[..., Stack],
) -> None:
    """The cluster has no add-ons, because the cloud controller sends requests too."""
    stack = new_stack("counted", controlPlanes=1, workers=2, talos__image=PREVIOUS_IMAGE)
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
    newer = {"talos_version": PREVIOUS_TALOS}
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
    assert set(running_versions(stack).values()) == {PREVIOUS_TALOS}
