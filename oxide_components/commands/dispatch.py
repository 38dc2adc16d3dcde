"""Runs the subcommands that work with a stack or a cluster."""

import argparse
import sys

from oxide_components.clients.hetzner.client import ERRORS, suggested_fix
from oxide_components.clients.pulumi_errors import PulumiError, explanation
from oxide_components.errors import OxideError

from .advice import for_stack
from .output.streams import print_unfiltered
from .state.stack import PulumiCli


def run_at_hetzner(args: argparse.Namespace) -> int:
    """Run the subcommand, and report Hetzner's errors."""
    try:
        return _run(args)
    except ERRORS as error:
        raise OxideError(f"Hetzner: {error}; {suggested_fix(error)}") from None


def _run(args: argparse.Namespace) -> int:
    """
    Run the subcommand in the parsed arguments, and return its exit code. Modules that are slow to
    import are imported only by the subcommand that needs them.
    """
    if args.command == "new":
        from .new.command import Request, new

        new(Request(**{key: value for key, value in vars(args).items() if key != "command"}))
        return 0
    if args.command == "move-in":
        from .move_in import move_in

        print_unfiltered(move_in(args.file, args.node))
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
        "reconnect": _reconnect,
    }
    cluster = getattr(args, "cluster", None)
    pulumi = PulumiCli(args.stack, cluster)
    try:
        # These two quote nothing from the cluster, and must work even if the config is unreadable.
        if args.command not in ("access", "secrets"):
            from .state.stack_secrets import hide_stack_secrets

            # A broken stack file must not keep a firewall open.
            hide_stack_secrets(pulumi, needs_config=args.command != "firewall")
        return commands[args.command](pulumi, args)
    except PulumiError as error:
        raise OxideError(explanation(str(error))) from None
    except OxideError as error:
        raise OxideError(for_stack(str(error), args.stack, cluster)) from None


def _access(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from .access import access

    print_unfiltered(access(pulumi))
    if sys.stdout.isatty():
        hint = '# To run these lines in this shell: eval "$(oxide access)"'
        print(for_stack(hint, args.stack, args.cluster), file=sys.stderr)
    return 0


def _plan(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from .plan.command import plan

    return plan(
        pulumi,
        markdown=args.markdown,
        as_json=args.json,
        detailed=args.detailed_exitcode,
        refresh=args.refresh,
    )


def _config(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from .config import config

    return config(pulumi, args.node, diff=args.diff, out=args.out, show_secrets=args.show_secrets)


def _secrets(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from .access import secrets
    from .volume_passphrase import save_passphrase

    if args.volumes:
        save_passphrase(pulumi)
    else:
        print_unfiltered(secrets(pulumi, args.patch))
    return 0


def _firewall(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from .firewall.command import close_firewall, open_firewall

    if args.action == "open":
        open_firewall(pulumi, args.address, args.hours)
    else:
        close_firewall(pulumi, args.address)
    return 0


def _recover(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from .recovery.recover import recover

    return recover(pulumi, confirmed=args.yes)


def _check(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from .diagnose import diagnose
    from .status import status

    if args.command == "status":
        return status(pulumi, as_json=args.json, timeout=args.timeout)
    return diagnose(pulumi, as_json=args.json)


def _verify(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from .verify.command import Request, verify

    request = Request(skip=args.skip, billed=args.billed, image=args.image, age_key=args.age_key)
    return verify(pulumi, request, as_json=args.json)


def _replace(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from oxide_components.provider.hetzner.server_types import is_stock_ignored

    from .replace.command import Request, replace_nodes

    request = Request(
        nodes=list(dict.fromkeys(args.node)),
        confirmed=args.yes,
        new_server=args.new_server,
        new_address=args.new_address,
        erase_local_volumes=args.erase_local_volumes,
        ignore_stock=args.ignore_stock or (args.new_server and is_stock_ignored()),
    )
    return replace_nodes(pulumi, request)


def _reconnect(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    from .reconnect.command import Request, reconnect

    volumes = list(dict.fromkeys(args.volume))
    request = Request(volumes=volumes, after_restore=args.after_restore, confirmed=args.yes)
    return reconnect(pulumi, request)
