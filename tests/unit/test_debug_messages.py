"""The program drops debug messages only if Pulumi would hide them."""

import pytest

from oxide_components.engine.debug_messages import hides_debug


@pytest.mark.parametrize("command", ["pulumi up", "/opt/pulumi preview --diff -s dev --yes -f"])
def test_an_ordinary_run_hides_them(command):
    assert hides_debug(command.split())


@pytest.mark.parametrize(
    "command",
    [
        "pulumi up --debug",
        "pulumi up -yd",
        "pulumi -v=9 up",
        "pulumi up --verbose 3",
        "pulumi up --event-log=events",
        "deployment-agent up",
        "",
    ],
)
def test_a_run_that_shows_them_or_is_unknown_keeps_them(command):
    assert not hides_debug(command.split())
