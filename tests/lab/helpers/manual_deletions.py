"""Deletes Hetzner objects as a user of the console does, and follows Oxide's advice."""

import re
import shlex

from hcloud.locations import Location
from hcloud.volumes import BoundVolume

from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.support.hetzner_steps import wait_for_actions

OWN_PROVIDER = """
import pulumi_kubernetes as kubernetes

own = pulumi.ResourceOptions(provider=kubernetes.Provider("own", kubeconfig=cluster.kubeconfig))
settings = kubernetes.core.v1.ConfigMap("settings", metadata={"name": "settings"}, opts=own)
"""


def delete_firewall(stack: Stack, role: str) -> None:
    firewall = stack.cloud.firewalls.get_by_name(f"{stack.name}-{role}")
    if firewall.applied_to:
        wait_for_actions(*firewall.remove_from_resources(firewall.applied_to))
    firewall.delete()


def assert_refused(stack: Stack, *command: str) -> str:
    """Return the output of a Pulumi command that must fail without a deletion or a crash."""
    objects = stack.cloud_objects()
    run = stack.run(*command, "--yes", "--skip-preview")
    assert run.code != 0, run.text
    assert stack.cloud_objects() == objects, run.text
    assert TRACEBACK not in run.text
    assert "panic" not in run.text
    return run.text


def refresh_as_advised(stack: Stack, *missing: str, command: str = "destroy") -> None:
    """Expect `command` to stop because of the `missing` objects, and run the refresh it prints."""
    text = assert_refused(stack, *command.split())
    assert all(name in text for name in missing), text
    (refresh,) = set(re.findall("`pulumi (refresh [^`]*)`", text))
    stack.ok(*shlex.split(refresh), "--yes", "--skip-preview")


def run_advised(stack: Stack, refusal: str, start: str) -> None:
    """Run the command of Pulumi in `refusal` that begins with `start`."""
    (command,) = set(re.findall(f"`pulumi ({start} [^`]*)`", refusal))
    confirmation = [] if start == "config" else ["--yes"]
    stack.ok(*shlex.split(command), *confirmation)


def new_claimed_volume(stack: Stack) -> BoundVolume:
    """Create a volume with the labels that the cluster's CSI driver would give it."""
    network = stack.cloud.networks.get_by_name(stack.name)
    labels = {"cluster": stack.name, "network": str(network.id)}
    name = f"pvc-{stack.name}"
    creation = stack.cloud.volumes.create(10, name, labels=labels, location=Location("nbg1"))
    wait_for_actions(creation.action)
    return creation.volume
