"""`oxide config` before the first `pulumi up`. test_rolling_updates.py compares it with nodes."""

import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from oxide_components.common.formats import go_yaml
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.support.secret_patches import (
    CONTROL_PLANE_PATCH,
    PLANTED,
    STORED_AS_SECRET,
    WITHOUT_REBOOT,
)

FILES = ["controlplane.yaml", "worker-extra.yaml", "worker.yaml"]

COMPOSED = """
import pulumi
import oxide_components as oxide

licence = pulumi.Config("app").require("licence")
patch = {"machine": {"nodeAnnotations": {"licence": f"v1-{licence}", "open": "visible"}}}
parts = {
    "network": oxide.Network("network", {}),
    "firewall": oxide.Firewall("firewall", {"admin_cidrs": ["127.0.0.0/8"]}),
    "image": oxide.Image("image", {}),
    "secrets": oxide.TalosSecrets("secrets", {}),
}
plane = oxide.ControlPlane("cp", {**parts, "cluster_name": "own-dry"})
oxide.WorkerPool("worker", {"control_plane": plane, "count": 1, "config_patches": [patch]})
oxide.CiliumRelease("cilium", {"control_plane": plane, "chart": "./lab/charts/cilium"})
"""


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """A stack with a load balancer, two pools, and secrets in each form that Pulumi stores."""
    stack = new_stack(
        "dry", controlPlanes="1", workers="2", api__loadBalancer="public", api__allowPublic="true"
    )
    plain = {
        "talos.patches.workers[0]": WITHOUT_REBOOT,
        "talos.patches.controlPlanes[0]": CONTROL_PLANE_PATCH,
        "workerPools[0].name": "extra",
        "workerPools[0].count": 1,
        "workerPools[0].configPatches[0].machine.nodeAnnotations.open": "visible",
    }
    secret = {
        "talos.patches.all[0]": STORED_AS_SECRET,
        "workerPools[0].configPatches[0].machine.nodeAnnotations.note": "planted-leaf",
    }
    stack.set_all(plain)
    for key, value in secret.items():
        stack.ok("config", "set", "--secret", "--path", key, value)
    return stack


def test_the_files_have_no_secret_and_nothing_is_created(stack: Stack, tmp_path: Path) -> None:
    run = stack.oxide("config", "--out", str(tmp_path))

    assert run.returncode == 0, run.stderr
    texts = {file.name: file.read_text() for file in tmp_path.iterdir()}
    assert sorted(texts) == FILES
    assert PLANTED not in "".join([*texts.values(), run.stdout, run.stderr])
    assert "such as the IP addresses of a new load balancer" in texts["controlplane.yaml"]
    assert "hostname: dry-worker-1" in texts["worker.yaml"]
    machine = go_yaml.load_all(texts["worker-extra.yaml"])[0]["machine"]
    assert machine["sysctls"] == {"vm.max_map_count": "262144"}
    assert machine["nodeAnnotations"] == {
        "open": "visible",
        "note": "[secret]",
        "[secret]": "[secret]",
    }
    assert stack.resources() == []
    assert stack.cloud_objects() == {}


def test_the_files_with_secrets_are_valid_and_the_only_copies(stack: Stack, tmp_path: Path) -> None:
    out = tmp_path / "out"
    temporary = tmp_path / "tmp"
    events = tmp_path / "events.json"
    temporary.mkdir()
    # The events are what Pulumi sends to a backend.
    variables = {"PULUMI_DEBUG_COMMANDS": "1", "PULUMI_OPTION_EVENT_LOG": str(events)}
    run = subprocess.run(
        ["bin/oxide", "config", "--out", out, "--show-secrets"],
        cwd=stack.project,
        env={**stack.env, **variables, "TMPDIR": str(temporary)},
        capture_output=True,
        text=True,
        check=False,
    )

    assert run.returncode == 0, run.stderr
    for file in (out / name for name in FILES):
        assert file.stat().st_mode & 0o777 == 0o600
        assert "planted-annotation" in file.read_text()
        assert "The keys and tokens are placeholders" in file.read_text()
        validate = ["talosctl", "validate", "--mode=cloud", "--config", str(file)]
        process = subprocess.run(
            validate, env=stack.env, capture_output=True, text=True, check=False
        )
        assert process.returncode == 0, process.stderr
    key = go_yaml.load_all((out / FILES[0]).read_text())[0]["machine"]["ca"]["key"]
    assert "NodeConfig" in events.read_text()
    state = stack.lab.state_of(stack.project, stack.name)
    others = [events, state, *(path for path in temporary.rglob("*") if path.is_file())]
    secrets = f"planted-annotation|planted-leaf|{re.escape(key)}".encode()
    assert [file for file in others if re.search(secrets, file.read_bytes())] == []
    assert sorted(os.listdir(out)) == FILES


def test_a_rejected_update_has_no_config(stack: Stack) -> None:
    stack.set("talos.patches.workers[1]", "machine: {nodeLabel: {a: planted-typo}}")

    run = stack.oxide("config", "dry-worker-1")

    assert (run.returncode, run.stdout) == (1, "")
    assert "the next `pulumi up` would be rejected" in run.stderr
    assert "talos.patches.workers[1]" in run.stderr
    assert PLANTED not in run.stderr
    assert TRACEBACK not in run.stderr


def test_a_composed_cluster_hides_a_secret_that_its_program_has_read(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("own-dry")
    (stack.project / "__main__.py").write_text(COMPOSED)
    stack.ok("config", "set", "--secret", "app:licence", "planted-licence")

    run = stack.oxide("config", "own-dry-worker-1")

    assert run.returncode == 0, run.stderr
    annotations = go_yaml.load_all(run.stdout)[0]["machine"]["nodeAnnotations"]
    assert annotations == {"licence": "[secret]", "open": "visible"}
