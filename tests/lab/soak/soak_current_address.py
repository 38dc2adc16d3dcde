"""`current` in adminCidrs, behind a firewall that really closes. The look-up is faked."""

import subprocess
from collections.abc import Callable

from tests.lab.helpers.stacks import Stack

FAKE = """
import pathlib
from oxide_components.components.assembly import foundation
foundation.current_cidr = pathlib.Path("address").read_text
"""
HERE = "127.0.0.1/32"
ELSEWHERE = "198.51.100.9/32"


def test_one_plain_up_works_from_a_new_address(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("laptop", controlPlanes="1", workers="1")
    stack.set("adminCidrs[0]", "current")
    program = stack.project / "__main__.py"
    address = stack.project / "address"
    program.write_text(FAKE + program.read_text())
    address.write_text(HERE)
    stack.up()
    address.write_text(ELSEWHERE)
    stack.ok("up", "--yes", "--skip-preview", "--target", "**Firewall**")
    assert stack.outputs()["adminCidrs"] == [ELSEWHERE]

    address.write_text(HERE)
    plan = [str(stack.project / "bin" / "oxide"), "plan", "--detailed-exitcode"]
    shown = subprocess.run(
        plan, cwd=stack.project, env=stack.env, capture_output=True, text=True, check=False
    )
    assert shown.returncode == 0, shown.stdout + shown.stderr

    stack.set("workers", "0")
    assert "could not check whether the pods" in stack.ok("up", "--yes").text
    assert stack.consistent_nodes() == ["laptop-cp-1"]
    stack.destroy()
