"""Deletes Hetzner objects as a user of the console does, and follows Oxide's advice."""

import re
import shlex

from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.support.hetzner_steps import wait_for_actions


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
