"""Changes of Cilium and the add-ons that must fail."""

import re
from contextlib import contextmanager

from tests.lab.helpers.stacks import TRACEBACK

WAITING = "lab.oxide/waiting"


def stuck_pod_settings(values, reason):
    """The setting that keeps the pods with these Helm values from starting on emulated nodes."""
    return {f'{values}.podAnnotations["{WAITING}"]': reason}


@contextmanager
def temporary_settings(stack, settings):
    file = stack.project / f"Pulumi.{stack.name}.yaml"
    before = file.read_text()
    stack.set_all(settings)
    try:
        yield
    finally:
        file.write_text(before)


def failed_up(stack, *options):
    run = stack.run("up", "--yes", "--skip-preview", *options)
    assert run.code != 0, run.text
    assert TRACEBACK not in run.text
    return run.text


def run_advised_kubectl(stack, text):
    command = re.search(r"For details, run `kubectl ([^`]+)`", text)
    assert command, text
    return stack.kubectl(*command[1].split())
