"""A warning about a value lasts until an update has applied it. The tests build on each other."""

import re
import shlex
from collections.abc import Callable

import pytest

from tests.lab.helpers.stacks import Stack


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    return new_stack("warned", controlPlanes=1, workers=0)


def _warnings(text: str) -> list[str]:
    """Omit the end of life of Kubernetes, which each run repeats from some date on."""
    return [line for line in re.findall("warning: (.*)", text) if "its end of life" not in line]


def test_a_new_cluster_warns_once(stack: Stack) -> None:
    stack.set("adminCidrs[1]", "192.168.1.0/24")

    assert "192.168.1.0/24 is a private CIDR" in "".join(_warnings(stack.up().text))
    assert _warnings(stack.ok("preview", "--refresh", "--expect-no-changes").text) == []


def test_a_failed_update_repeats_the_warnings_of_its_changes(stack: Stack) -> None:
    stack.set_all({"adminCidrs[2]": "192.168.2.0/24", "deleteVolumes": True})
    # Kubernetes rejects the number, near the end of the update.
    stack.set("cilium.values.extraEnv[0].name", "PORT")
    stack.ok("config", "set", "--path", "cilium.values.extraEnv[0].value", "8080")

    failed = stack.run("up", "--yes", "--skip-preview")
    stack.unset("cilium.values")
    repeated = stack.up()

    assert "cannot unmarshal number" in failed.text
    for text in (failed.text, repeated.text):
        assert "192.168.2.0/24 is a private CIDR" in text
        assert "lets `pulumi destroy` delete the volumes" in text
        assert "192.168.1.0/24 is a private CIDR" not in text


def test_an_update_without_a_changed_resource_also_ends_a_warning(stack: Stack) -> None:
    stack.ok("config", "set", "cilium:hubble", "ui")

    assert "is ignored" in stack.ok("up", "--yes", "--skip-preview", "--expect-no-changes").text
    assert _warnings(stack.ok("preview", "--expect-no-changes").text) == []


def test_the_printed_command_disables_the_default_provider_again(stack: Stack) -> None:
    stack.ok("config", "set", "--path", "pulumi:disable-default-providers[0]", "aws")
    # Pulumi prints a warning in its table, and again below it.
    (warning,) = set(_warnings(stack.ok("preview").text))
    (command,) = re.findall("`pulumi (.+?)`", warning)

    stack.ok(*shlex.split(command))

    assert _warnings(stack.ok("preview").text) == []
    with (stack.project / "__main__.py").open("a") as program:
        program.write('import pulumi_kubernetes\npulumi_kubernetes.core.v1.Namespace("a")\n')
    assert "Default provider for 'kubernetes' disabled" in stack.run("preview").text
