"""Runs the subcommands that work with a stack or a cluster."""

import argparse
import sys

from oxide_components.clients.hetzner.client import ERRORS, suggested_fix
from oxide_components.clients.pulumi_errors import PulumiError, explanation
from oxide_components.errors import OxideError

from .advice import for_stack
from .output.streams import print_unfiltered
from .state.stack import PulumiCli


def run_at_hetzner(given: argparse.Namespace) -> int:
    """Run the subcommand, and report Hetzner's errors."""
    try:
        return _run(given)
    except ERRORS as error:
        raise OxideError(f"Hetzner: {error}; {suggested_fix(error)}") from None


def _run(given: argparse.Namespace) -> int:
    """
    Run the subcommand in the parsed arguments, and return its exit code. Modules that are slow to
    import are imported only by the subcommand that needs them.
    """
    if given.command == "new":
        from .new.command import Request, new

        new(Request(**{key: value for key, value in vars(given).items() if key != "command"}))
        return 0
    if given.command == "move-in":
        from .move_in import move_in

        print_unfiltered(move_in(given.file, given.node))
        return 0
    commands = {
        "access": _access,
        "status": _check,
        "diagnose": _check,
        "verify": _verify,
        "plan": _plan,
        "config": _config,
        "secrets": _secrets,
        "firewall": _firewall,
        "recover": _recover,
        "replace": _replace,
    }
    cluster = getattr(given, "cluster", None)
    pulumi = PulumiCli(given.stack, cluster)
    try:
        # These two quote nothing from the cluster, and must work even if the config is unreadable.
        if given.command not in ("access", "secrets"):
            from .state.stack_secrets import hide_stack_secrets

            # A broken stack file must not keep a firewall open.
            hide_stack_secrets(pulumi, needs_config=given.command != "firewall")
        return commands[given.command](pulumi, given)
    except PulumiError as error:
        raise OxideError(explanation(str(error))) from None
    except OxideError as error:
        raise OxideError(for_stack(str(error), given.stack, cluster)) from None


def _access(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .access import access

    print_unfiltered(access(pulumi))
    if sys.stdout.isatty():
        hint = '# To run these lines in this shell: eval "$(oxide access)"'
        print(for_stack(hint, given.stack, given.cluster), file=sys.stderr)
    return 0


def _plan(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .plan.command import plan

    return plan(
        pulumi,
        markdown=given.markdown,
        as_json=given.json,
        detailed=given.detailed_exitcode,
        refresh=given.refresh,
    )


def _config(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .config import config

    return config(
        pulumi, given.node, diff=given.diff, out=given.out, show_secrets=given.show_secrets
    )


def _secrets(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .access import secrets

    print_unfiltered(secrets(pulumi, given.patch))
    return 0


def _firewall(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .firewall.command import close_firewall, open_firewall

    if given.action == "open":
        open_firewall(pulumi, given.address, given.hours)
    else:
        close_firewall(pulumi, given.address)
    return 0


def _recover(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .recovery.recover import recover

    return recover(pulumi, confirmed=given.yes)


def _check(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .diagnose import diagnose
    from .status import status

    if given.command == "status":
        return status(pulumi, as_json=given.json, timeout=given.timeout)
    return diagnose(pulumi, as_json=given.json)


def _verify(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .verify.command import Request, verify

    request = Request(
        skip=given.skip, billed=given.billed, image=given.image, age_key=given.age_key
    )
    return verify(pulumi, request, as_json=given.json)


def _replace(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from oxide_components.provider.hetzner.server_types import is_stock_ignored

    from .replace.command import Request, replace_nodes

    request = Request(
        nodes=list(dict.fromkeys(given.node)),
        confirmed=given.yes,
        new_server=given.new_server,
        new_address=given.new_address,
        erase_local_volumes=given.erase_local_volumes,
        ignore_stock=given.ignore_stock or (given.new_server and is_stock_ignored()),
    )
    return replace_nodes(pulumi, request)
