"""Runs the subcommands that work with a stack or a cluster."""

import argparse
import sys

from oxide_components.clients.hetzner.client import ERRORS, suggested_fix
from oxide_components.clients.pulumi_errors import PulumiError, explanation
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.hetzner.stock import is_stock_ignored

from .advice import for_stack
from .output.streams import print_unfiltered
from .state.stack import PulumiCli
lazy from .access import access, secrets
lazy from .config import config
lazy from .diagnose import diagnose
lazy from .firewall.command import close_firewall, open_firewall
lazy from .move_in import move_in
lazy from .new.command import Request as NewRequest
lazy from .new.command import new
lazy from .plan.command import plan
lazy from .reconnect.command import Request as ReconnectRequest
lazy from .reconnect.command import reconnect
lazy from .recovery.recover import recover
lazy from .replace.command import Request as ReplaceRequest
lazy from .replace.command import replace_nodes
lazy from .state.stack_secrets import hide_stack_secrets
lazy from .status import status
lazy from .verify.command import Request as VerifyRequest
lazy from .verify.command import verify
lazy from .volume_passphrase import save_passphrase
lazy from .volumes.deletion import delete_volumes
lazy from .volumes.listing import list_volumes


def run_at_hetzner(args: argparse.Namespace) -> int:
    """Run the subcommand, and report Hetzner's errors."""
    try:
        return _run(args)
    except ERRORS as error:
        raise OxideError(f"Hetzner: {error}; {suggested_fix(error)}") from None


def _run(args: argparse.Namespace) -> int:
    """Run the subcommand in the parsed arguments, and return its exit code."""
    if args.command == "new":
        new(NewRequest(**{key: value for key, value in vars(args).items() if key != "command"}))
        return 0
    if args.command == "move-in":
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
        "volumes": _volumes,
    }
    cluster = getattr(args, "cluster", None)
    pulumi = PulumiCli(args.stack, cluster)
    try:
        # These two quote nothing from the cluster, and must work even if the config is unreadable.
        if args.command not in ("access", "secrets"):
            # A broken stack file must not keep a firewall open.
            hide_stack_secrets(pulumi, needs_config=args.command != "firewall")
        return commands[args.command](pulumi, args)
    except PulumiError as error:
        raise OxideError(explanation(str(error))) from None
    except OxideError as error:
        raise OxideError(for_stack(str(error), args.stack, cluster)) from None


def _access(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    print_unfiltered(access(pulumi))
    if sys.stdout.isatty():
        hint = '# To run these lines in this shell: eval "$(oxide access)"'
        print(for_stack(hint, args.stack, args.cluster), file=sys.stderr)
    return 0


def _plan(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    return plan(
        pulumi,
        markdown=args.markdown,
        as_json=args.json,
        detailed=args.detailed_exitcode,
        refresh=args.refresh,
    )


def _config(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    return config(pulumi, args.node, diff=args.diff, out=args.out, show_secrets=args.show_secrets)


def _secrets(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    if args.volumes:
        save_passphrase(pulumi)
    else:
        print_unfiltered(secrets(pulumi, args.patch))
    return 0


def _firewall(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    if args.action == "open":
        open_firewall(pulumi, args.address, args.hours)
    else:
        close_firewall(pulumi, args.address)
    return 0


def _recover(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    return recover(pulumi, confirmed=args.yes)


def _check(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    if args.command == "status":
        return status(pulumi, as_json=args.json, timeout=args.timeout)
    return diagnose(pulumi, as_json=args.json)


def _verify(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    request = VerifyRequest(
        skip=args.skip, billed=args.billed, image=args.image, age_key=args.age_key
    )
    return verify(pulumi, request, as_json=args.json)


def _replace(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    request = ReplaceRequest(
        nodes=list(dict.fromkeys(args.node)),
        confirmed=args.yes,
        new_server=args.new_server,
        new_address=args.new_address,
        erase_local_volumes=args.erase_local_volumes,
        ignore_stock=args.ignore_stock or (args.new_server and is_stock_ignored()),
    )
    return replace_nodes(pulumi, request)


def _reconnect(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    volumes = list(dict.fromkeys(args.volume))
    request = ReconnectRequest(
        volumes=volumes, after_restore=args.after_restore, confirmed=args.yes
    )
    return reconnect(pulumi, request)


def _volumes(pulumi: PulumiCli, args: argparse.Namespace) -> int:
    if args.action == "delete":
        return delete_volumes(pulumi, list(dict.fromkeys(args.id)), confirmed=args.yes)
    list_volumes(pulumi, as_json=args.json)
    return 0
