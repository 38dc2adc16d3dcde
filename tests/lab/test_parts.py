"""The components without `Cluster`: what the package exports is enough for a cluster."""

import shutil
from pathlib import Path

from lab.instance import Lab

from .stacks import Stack

ROOT = Path(__file__).parents[2]
VANILLA = "376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d482b4ba"
"""Schematic of the lab's images."""


def test_parts_make_a_cluster_whose_workers_come_and_leave(lab: Lab, tmp_path: Path) -> None:
    project = shutil.copytree(Path(__file__).parent / "joining" / "parts", tmp_path / "parts")
    (project / ".venv").symlink_to(ROOT / ".venv")
    stack = Stack(lab, project, "parts")
    (image, *_) = stack.cloud.images.get_all(label_selector="os=talos,arch=amd64")
    chart = ROOT / "lab" / "charts" / "cilium"
    settings = {"adminCidrs[0]": "127.0.0.0/8", "chart": str(chart), "image": image.id}
    stack.create({**settings, "schematic": VANILLA, "workers": 2})
    try:
        stack.set("patches", '["cluster: {etcd: {extraArgs: {log-level: warn}}}"]')
        rejected = stack.run("preview")
        assert rejected.code != 0
        assert "WorkerPool worker:config_patches[0]: Talos refuses" in rejected.text
        stack.unset("patches")

        stack.up()
        assert stack.ready_nodes() == ["parts-cp-1", "parts-worker-1", "parts-worker-2"]
        assert stack.up().changes == {}

        stack.set("workers", 1)
        stack.up()
        # No Node object is left behind.
        assert sorted(stack.nodes()) == ["parts-cp-1", "parts-worker-1"]
        stack.destroy()
        assert stack.cloud_objects() == {}
    finally:
        stack.discard()
