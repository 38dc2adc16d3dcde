"""How a program behaves under Pulumi's mocks, in a unit test."""

from typing import Any, Final

import pulumi
from pulumi.runtime.mocks import MockMonitor
from pulumi.runtime.settings import get_monitor

TOKEN: Final = "mock-token"
"""Stands in for HCLOUD_TOKEN, so that a failed test cannot print the real token."""

ADDRESS: Final = "203.0.113.7/32"
"""Stands in for the public IP address of this machine."""


def is_offline() -> bool:
    """Return whether the program runs under mocks, and so must send no request and run no tool."""
    monitor: object = get_monitor()
    # Oxide's own tests set `has_fakes` to test these requests against fake services.
    return isinstance(monitor, MockMonitor) and not getattr(monitor, "has_fakes", False)


def required[T](
    output: pulumi.Output[T], what: str, *instead: pulumi.Output[Any]
) -> pulumi.Output[T]:
    """Return an output. It fails with advice if mocks have left it out, and also `instead`."""

    async def check() -> None:
        # Unlike `apply`, this also runs in a preview, in which a missing output is unknown.
        if not any([await candidate.future() for candidate in (output, *instead)]):
            raise pulumi.RunError(
                f"the mocks of this test return no {what}, which Oxide needs. Use Oxide's mocks: "
                "`pulumi.runtime.set_mocks(oxide_components.testing.Mocks())` "
                "(docs/project.md, 'Testing your program')"
            )

    if not is_offline():
        return output
    checked: pulumi.Output[None] = pulumi.Output.from_input(check())
    return checked.apply(lambda _: output)
