"""Programs on a copy of Pulumi's SDK whose private parts have changed."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pulumi
import pytest

from tests.support import ROOT

ROSTER = "oxide:index:Roster"
SERVER = "hcloud:index/server:Server"

DRIVER = """
import asyncio, json, sys
import pulumi
import oxide_components as oxide
from oxide_components import testing

ADMINS = {"admin_cidrs": ["203.0.113.7/32"]}

def whole():
    return oxide.Cluster("c", {**ADMINS, "control_planes": 1, "workers": 0})

def joined():
    oxide.WorkerPool("joined", {"join": whole().join, "count": 1})

def control_plane():
    return oxide.ControlPlane("cp", {
        "network": oxide.Network("network", {}),
        "firewall": oxide.Firewall("firewall", ADMINS),
        "image": oxide.Image("image", {}),
        "secrets": oxide.TalosSecrets("secrets", {}),
        "count": 1,
    })

async def awaiting():
    plane = control_plane()
    await asyncio.sleep(1)
    oxide.CiliumRelease("cilium", {"control_plane": plane})

class Mocks(testing.Mocks):
    def new_resource(self, args):
        types.append(args.typ)
        return super().new_resource(args)

for name in sys.argv[1:]:
    types, error = [], ""
    try:
        testing.run(globals()[name], mocks=Mocks())
    except pulumi.RunError as failure:
        error = str(failure)
    print(json.dumps([error, types]))
"""


@pytest.fixture
def sdk(tmp_path):
    shutil.copytree(Path(pulumi.__file__).parent, tmp_path / "pulumi")
    return tmp_path / "pulumi"


def _change(sdk, files, pattern, replacement):
    changed = 0
    for file in sdk.glob(files):
        text, count = re.subn(pattern, replacement, file.read_text())
        if count:
            file.write_text(text)
            changed += count
    assert changed, f"the SDK has no {pattern}"


def _run(sdk, *programs):
    """Return the error and the registered types of each program."""
    process = subprocess.run(
        [sys.executable, "-c", DRIVER, *programs],
        env={**os.environ, "PYTHONPATH": f"{sdk.parent}:{ROOT}"},
        capture_output=True,
        text=True,
        timeout=240,
    )
    assert process.returncode == 0, process.stderr
    return [json.loads(line) for line in process.stdout.splitlines()]


def _is_unsupported(error):
    return re.match(r"pulumi 3\S+ has changed or removed ", error)


def test_renamed_private_functions_do_not_hide_the_end_of_a_program(sdk):
    _change(sdk, "runtime/stack.py", r"async def run\(\)", "async def renamed()")
    _change(sdk, "runtime/stack.py", r"run_pulumi_func\(run\)", "run_pulumi_func(renamed)")
    _change(sdk, "**/*.py", r"\b_sync_await\b", "_block_on")
    # The providers' SDKs import the old name.
    _change(sdk, "runtime/sync_await.py", r"\Z", "\n_sync_await = _block_on\n")
    _change(sdk, "**/*.py", r"\b_get_rpc_manager\b", "_requests")

    (error, _), (no_error, types) = _run(sdk, "control_plane", "awaiting")

    assert "is not part of a complete cluster" in error
    assert not no_error
    assert ROSTER in types


@pytest.mark.slow
def test_an_sdk_with_a_moved_urn_fails_only_joined_pools(sdk):
    _change(sdk, "**/*.py", r'__dict__\["urn"\]', '__dict__["_urn"]')

    (error, _), (no_error, _) = _run(sdk, "joined", "whole")

    assert _is_unsupported(error)
    assert not no_error


@pytest.mark.parametrize(
    ("files", "pattern", "replacement"),
    [
        ("resource.py", r"in self\._transformations:", "in list(self._transformations):"),
        ("**/*.py", r"(def |\.)resources\(", r"\1sources("),
    ],
    ids=["copied transformations", "renamed method of Output"],
)
def test_an_incompatible_sdk_fails_before_any_server_is_registered(
    sdk, files, pattern, replacement
):
    _change(sdk, files, pattern, replacement)

    ((error, types),) = _run(sdk, "whole")

    assert _is_unsupported(error)
    assert SERVER not in types
    assert "oxide:index:Deletion" not in types
