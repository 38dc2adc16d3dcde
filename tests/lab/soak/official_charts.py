"""
The recipes that install something into a cluster, and examples/web, with the official charts.

The charts come from the internet. OXIDE_CHARTS names a directory that has them unpacked instead.
"""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

from lab.instance import Lab
from tests.lab.helpers.addons import objects
from tests.lab.helpers.cilium_agents import gateway_manifest
from tests.lab.helpers.examples import up_without_webhooks, web_stack, with_charts_from
from tests.lab.helpers.stacks import Stack
from tests.support.recipes import blocks

_CHARTS = os.environ.get("OXIDE_CHARTS")


def test_the_recipe_charts_install_have_no_diff_and_are_destroyed(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("recipes", controlPlanes="1", workers="1", cilium__gatewayApi="true")
    stack.set("cilium.gatewayApiManifest", str(gateway_manifest(stack.project)))
    stack.up()
    for number in range(2):
        stack.apply(_volume(number))
    program = stack.project / "__main__.py"
    program.write_text(program.read_text() + _recipes())
    stack.up()
    for block in blocks("yaml"):
        for document in yaml.safe_load_all(block.values[0]):
            if "metadata" in document:
                stack.apply(document)

    assert stack.up().changes == {}
    stack.destroy()
    assert stack.cloud_objects() == {}


def test_the_web_example_is_installed(lab: Lab, tmp_path: Path) -> None:
    stack = web_stack(lab, tmp_path, "official", _CHARTS)
    program = stack.project / "__main__.py"
    text = program.read_text()
    # Deleting the webhooks needs a cluster.
    program.write_text(text.partition("# TLS certificates")[0])
    stack.up()
    program.write_text(text)
    up_without_webhooks(stack)

    resources = objects(stack, "clusterissuers,gateways,httproutes,fluxinstances")
    assert [resource["metadata"]["name"] for resource in resources] == [
        "letsencrypt",
        "web",
        "redirect",
        "flux",
    ]
    assert resources[-1]["spec"]["sync"]["path"] == "clusters/official"
    assert stack.up().changes == {}
    stack.discard()


def _recipes() -> str:
    """All programs of the page, in its order."""
    text = "".join(recipe.values[0] for recipe in blocks("python"))
    return with_charts_from(_CHARTS, text) if _CHARTS else text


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
