"""
Clones of a project with separate backends share a stack name, but each shell keeps its cluster.
"""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from lab.instance import Lab
from lab.program import copy_program

KNOWN_PATH = "~/.oxide/organization/oxide/dev"
"""The stable path that scripts use."""


def _state(cluster: str) -> str:
    """The part of a stack's state that `oxide access` reads."""
    urn = "urn:pulumi:dev::oxide::"
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {
                "name": cluster,
                "cluster": {"server": "https://x", "certificate-authority-data": "eA=="},
            }
        ],
        "contexts": [{"name": cluster, "context": {"cluster": cluster}}],
        "current-context": cluster,
    }
    outputs = {"kubeconfig": json.dumps(config), "talosconfig": "{}", "join": {"name": "prod"}}
    provider = f"{urn}pulumi:providers:oxide::own"
    resources: list[dict[str, Any]] = [
        {"urn": f"{urn}pulumi:pulumi:Stack::oxide-dev", "outputs": outputs},
        {"urn": provider, "custom": True, "id": "1"},
        {
            "urn": f"{urn}oxide:index:ClusterIdentity::cluster-identity",
            "custom": True,
            "id": "prod",
            "provider": f"{provider}::1",
            "inputs": {"cluster_name": "prod"},
            "outputs": {"cluster_name": "prod", "uid": cluster},
        },
    ]
    for resource in resources:
        resource["type"] = resource["urn"].split("::")[2]
    manifest = {"time": "2026-12-22T00:00:00Z", "magic": "", "version": ""}
    return json.dumps({"version": 3, "deployment": {"manifest": manifest, "resources": resources}})


@pytest.fixture
def shell(lab: Lab, tmp_path: Path) -> Callable[..., str]:
    """Runs a script in a clone."""

    def run(clone: str, script: str, text: str = "") -> str:
        folder = tmp_path / clone
        if not folder.exists():
            (folder / "state").mkdir(parents=True)
            copy_program(folder)
        process = subprocess.run(
            ["bash", "-c", script],
            cwd=folder,
            env={**lab.env(), "HOME": str(tmp_path), "PULUMI_BACKEND_URL": "file://./state"},
            input=text,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        return process.stdout.strip()

    return run


def test_clones_with_the_same_stack_name_keep_separate_kubeconfigs(
    shell: Callable[..., str],
) -> None:
    opened = {}
    for clone in ("one", "other"):
        shell(clone, "pulumi stack init dev && pulumi stack import", _state(clone))
        opened[clone] = shell(clone, "bin/oxide access")

    for clone, variables in opened.items():
        assert shell(clone, f"{variables}\nkubectl config current-context") == clone
    for script in (
        f"KUBECONFIG={KNOWN_PATH}/kubeconfig kubectl get nodes",
        f"TALOSCONFIG={KNOWN_PATH}/talosconfig talosctl version",
    ):
        assert "use the path that `bin/oxide access` prints" in shell("one", script)
