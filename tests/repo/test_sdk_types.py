"""mypy checks calls against the SDKs, and relaxes only the fields that Hetzner always sends."""

import re
import subprocess
import sys
from pathlib import Path

PROGRAM = """\
import pulumi_hcloud
import pulumiverse_talos
from hcloud.servers import BoundServer, Server


def calls(server: BoundServer) -> None:
    server.server_type.name.upper()
    server.labels.items()
    server.image.id  # wrong
    server.lables  # wrong
    server.change_type("cpx22", upgrade_disk=False)  # wrong
    Server(id=1).name.upper()  # wrong
    pulumi_hcloud.Network("main", ip_range="10.0.0.0/16")
    pulumi_hcloud.Network("main", cidr="10.0.0.0/16")  # wrong
    pulumiverse_talos.machine.Secrets("main", talos_version=1.13)  # wrong
"""


def test_mypy_rejects_exactly_the_wrong_calls():
    command = [sys.executable, "-m", "mypy", "--strict", "-c", PROGRAM]
    mypy = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True)

    rejected = {int(number) for number in re.findall(r"<string>:(\d+): error", mypy.stdout)}
    lines = enumerate(PROGRAM.splitlines(), start=1)
    assert rejected == {number for number, line in lines if line.endswith("# wrong")}, mypy.stdout
