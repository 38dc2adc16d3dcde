"""`oxide replace NODE... --new-address`: change public IP addresses, without erasing a disk."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from oxide_components.cluster.nodes.new_address import NewAddress
from oxide_components.cluster.nodes.replacement import Target
from oxide_components.commands.advice import for_stack
from oxide_components.commands.recovery.recover import record_addresses
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.common.facts.nodes import recreation_command
from oxide_components.common.process.progress import on_terminal
from oxide_components.errors import OxideError

from .targets import targets_of


def checked(pulumi: PulumiCli, names: Sequence[str]) -> list[Target]:
    """Return the named nodes, and print what happens to each. Raise if one cannot be changed."""
    targets = _targets(pulumi, names)
    sentences = []
    for target in targets:
        with _changing(target) as node:
            sentences.append(node.check())
    print(*sentences, "No disk is erased.", sep="\n")
    return targets


def change_addresses(pulumi: PulumiCli, targets: Sequence[Target]) -> None:
    for name in (planned.wanted.name for planned in targets):
        # Read the state again after each change, because it has the control planes' addresses.
        (target,) = _targets(pulumi, [name])
        with _changing(target) as node:
            node.change()
        if target.props.is_control_plane:
            with on_terminal():
                record_addresses(pulumi)
            (target,) = _targets(pulumi, [name])
        with _changing(target) as node:
            print(f"{name} is running with the IP address {node.finish()}.", flush=True)
    # Release the old addresses last, or Hetzner may give them to the next of these nodes.
    for target in targets:
        with _changing(target) as node:
            for address in node.swap.release(keep=target.retains_address):
                print(f"The primary IP {address} is kept, and is still billed.")
    for target in targets:
        with _changing(target) as node:
            node.swap.end()
    then = "Run `pulumi up --refresh` next"
    if any(planned.props.is_control_plane for planned in targets):
        then += ', then `eval "$(oxide access)"` for credentials with the new address'
    print(f"{for_stack(then, pulumi.stack)}.")


@contextmanager
def _changing(target: Target) -> Iterator[NewAddress]:
    with on_terminal(), target.props.locked() as talosctl:
        yield NewAddress(talosctl, target)


def _targets(pulumi: PulumiCli, names: Sequence[str]) -> list[Target]:
    targets = targets_of(pulumi, names, new_address=True)
    if gone := sorted({*names} - {target.wanted.name for target in targets}):
        raise OxideError(
            f"{', '.join(gone)} has no server. Run `{recreation_command(*gone)}` first"
        )
    return targets
