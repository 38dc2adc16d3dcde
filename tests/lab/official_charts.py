"""
The recipes that install something into a cluster, as printed, with the official charts.

The charts come from the internet. OXIDE_CHARTS names a directory that has them unpacked instead.
"""

import os
import time
from collections.abc import Callable
from typing import Any

import yaml

from tests.recipes import blocks

from .cilium_agents import gateway_manifest
from .stacks import Stack

_WEBHOOKS = "validatingwebhookconfigurations,mutatingwebhookconfigurations"
_ADDRESSES = {
    "chart=address if oci else name,": f'chart="{os.environ.get("OXIDE_CHARTS", "")}/" + name,',
    'repository_opts=None if oci else {"repo": repository},': "",
}


def test_they_are_installed_and_stay_and_go_with_the_cluster(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("recipes", controlPlanes="1", workers="1", cilium__gatewayApi="true")
    stack.set("cilium.gatewayApiManifest", str(gateway_manifest(stack.project)))
    stack.ok("config", "set", "--secret", "dns:token", "planted-token")
    stack.up()
    for number in range(2):
        stack.apply(_volume(number))
    program = stack.project / "__main__.py"
    program.write_text(program.read_text() + _recipes())
    with (stack.project / "up.log").open("w+") as log:
        run = stack.start("up", "--yes", "--skip-preview", output=log)
        while run.poll() is None:
            # Delete cert-manager's webhooks: kwok runs no containers, so they would never respond.
            stack.kubectl("delete", _WEBHOOKS, "--all")
            time.sleep(0.2)
        log.seek(0)
        assert run.returncode == 0, log.read()
    for block in blocks("yaml"):
        for document in yaml.safe_load_all(block.values[0]):
            if "metadata" in document:
                stack.apply(document)

    assert stack.up().changes == {}
    stack.destroy()
    assert stack.cloud_objects() == {}


def _recipes() -> str:
    """All programs of the page, in its order."""
    text = "".join(recipe.values[0] for recipe in blocks("python"))
    if "OXIDE_CHARTS" in os.environ:
        for printed, local in _ADDRESSES.items():
            assert printed in text
            text = text.replace(printed, local)
    return text


def _volume(number: int) -> dict[str, Any]:
    """A volume for Prometheus. In a real cluster, the CSI driver creates it."""
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": f"volume-{number}"},
        "spec": {
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "hostPath": {"path": "/var/data"},
        },
    }
