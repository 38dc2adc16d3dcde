"""
Creates clusters with a released wheel and a resource of every type.

As a command, it writes the golden file of such a cluster's state. `scripts/release_golden.py` runs
it.
"""

import json
import os
import re
import shutil
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml

from lab.instance import Lab, running
from lab.program import copy_program
from oxide_components.common.facts.naming import CLUSTER_AUTOSCALER
from tests.lab.helpers.cilium_agents import gateway_manifest
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.stacks import Stack
from tests.support import ROOT
from tests.support.fakes.servers.vault import vault
from tests.support.released import LAST, MOVED_TO_NODE, WHEELS, golden
from tests.support.state_shape import cluster, incompatible_properties, shape_of_state

WITH_OLD_FLAG = ("0.1.0", "0.2.0")
"""Releases that set a flag that the controller manager rejects on Talos 1.14, their default."""

_WITH_XDP = ("0.1.0", "0.2.0", "0.3.0", "0.4.0")
"""Releases that enable XDP even if pod traffic is encrypted."""

_OLDER_TALOS = "v1.13.13"
"""The Talos version for clusters of these releases."""

_RENAMED = " and ".join(
    f"cluster.controllerManager.extraArgs.{flag}"
    for flag in ("node-cidr-mask-size", "node-cidr-mask-size-ipv4")
)
"""The flag change for control planes: on Talos 1.14, the old flag stops the controller manager."""

_PROGRAM = """
import json
import pulumi
import oxide_components as oxide

cluster = oxide.Cluster("full", json.load(open("cluster.json")))
for name, value in cluster.outputs.items():
    pulumi.export(name, value)
"""


def remove_declared_defaults(project: Path) -> None:
    file = project / "Pulumi.yaml"
    described = yaml.safe_load(file.read_text())
    del described["config"]
    file.write_text(yaml.safe_dump(described))


def use_release(project: Path, version: str = LAST) -> None:
    """
    Put the package of a release in the place of this checkout's, in a project with its program.
    """
    (project / "oxide_components").unlink()
    zipfile.ZipFile(WHEELS[version]).extractall(project)
    # The release would reject the defaults of newer settings.
    remove_declared_defaults(project)
    # Copy `bin`: through the symlink, the plugin would run the checkout's code.
    (project / "bin").unlink()
    shutil.copytree(ROOT / "bin", project / "bin")


def released_stack(lab: Lab, project: Path, version: str, name: str) -> Stack:
    """A running cluster of a release; its project is an empty directory."""
    copy_program(project)
    use_release(project, version)
    (project / "__main__.py").write_text(_PROGRAM)
    arguments = {**cluster(gateway_manifest(project)), "cluster_name": name}
    if version in WITH_OLD_FLAG:
        arguments["talos_version"] = _OLDER_TALOS
    (project / "cluster.json").write_text(json.dumps(arguments))
    stack = Stack(lab, project, name)
    stack.create({})
    stack.up()
    return stack


def use_checkout(project: Path) -> None:
    """Put the package of the checkout in the place of the release's."""
    shutil.rmtree(project / "oxide_components")
    (project / "oxide_components").symlink_to(ROOT / "oxide_components")


@contextmanager
def untouched_nodes(
    stack: Stack, version: str = LAST, *, is_encrypted: bool = False
) -> Iterator[None]:
    """
    Fail if this block replaces a server, reboots a node, or removes a property from the state.

    The only config change that is allowed is `_RENAMED`, for the releases that need it. If pod
    traffic `is_encrypted`, Cilium's pods may restart for the releases that enabled XDP.
    """
    before = last_order(stack.lab)
    recorded = shape_of_state(stack.state(plain=True))
    servers = {server.id for server in stack.cloud.servers.get_all()}
    yield
    assert {server.id for server in stack.cloud.servers.get_all()} == servers
    has_old_flag = version in WITH_OLD_FLAG
    change = r"((?:cluster|machine)\..*) \((?:no reboot|possibly rebooted)\)"
    changes = set(re.findall(change, stack.log))
    assert changes == ({_RENAMED} if has_old_flag else set())
    # Ignore harmless events: an API server can miss a probe on a busy machine, and the autoscaler
    # restarts if its config has grown.
    new_flag = "|^kube-controller-manager |^no-reboot: Applied" if has_old_flag else ""
    cilium = "|kube-system/cilium-" if is_encrypted and version in _WITH_XDP else ""
    harmless = re.compile(f"ready$|/{CLUSTER_AUTOSCALER}-{new_flag}{cilium}")
    events = [event for event in of_stack(stack, after=before) if not harmless.search(event.detail)]
    assert events == []
    moved = {f"oxide:index:NodeConfig.inputs.{name}" for name in MOVED_TO_NODE}
    moved.add("oxide:index:Repairs")
    # Only the creation has this input. The output stays.
    moved.add("oxide:index:ExistingClasses.inputs.deleting")
    moved.add("oxide:index:NodeConfig.inputs.has_default_schematic")
    moved |= {f"oxide:index:CloudCleanup.{part}.is_protected" for part in ("inputs", "outputs")}
    assert set(incompatible_properties(recorded, shape_of_state(stack.state(plain=True)))) <= moved


def main(version: str) -> None:
    """Create a cluster, write the golden file of its state, and destroy it."""
    with tempfile.TemporaryDirectory(prefix="oxide-released-") as folder, vault() as variables:
        os.environ.update(variables)
        project = Path(folder, "project")
        project.mkdir()
        with running(Path(folder, "state")) as lab:
            stack = released_stack(lab, project, version, "full")
            recorded = json.dumps(shape_of_state(stack.state(plain=True)), indent=1)
            golden(version, "state").write_text(f"{recorded}\n")
            stack.destroy()


if __name__ == "__main__":
    main(sys.argv[1])
