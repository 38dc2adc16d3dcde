"""`python -m lab`: the commands behind the Makefile's targets."""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from lab import paths
from lab.errors import LabError
from lab.foreground import INTERRUPTED
from lab.tools.errors import InstallError


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs one command and returns its exit code."""
    args = _parser().parse_args(arguments)
    try:
        if args.command == "install":
            from lab.tools.install import install

            install(set(args.only) or None, everything=args.all, real=not args.no_real_nodes)
            return 0
        if args.command == "release":
            from lab.tools.publish import publish

            publish(args.directory)
            return 0
        # Import lazily: all other commands need packages from the virtualenv.
        if args.command == "rehearse":
            from lab.rehearsal.run import rehearse

            return rehearse(args)
        from lab import commands

        return int(getattr(commands, args.command)(args))
    except (LabError, InstallError) as error:
        print(f"lab: {error}", file=sys.stderr)
        return 1
    except BrokenPipeError:
        return 1
    except KeyboardInterrupt:
        print(file=sys.stderr)
        return INTERRUPTED


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m lab",
        description="Emulate Hetzner Cloud and Talos nodes on this machine.",
        epilog=f"LAB_STATE selects the lab instance (currently {paths.default_state()}).",
    )
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")
    subparser = commands.add_parser(
        "install", help="install the virtualenv, the tools and the lab's programs"
    )
    subparser.add_argument("only", nargs="*", metavar="TOOL", help="install only these tools")
    subparser.add_argument(
        "--all",
        action="store_true",
        help="include the tools that are otherwise installed on first use",
    )
    subparser.add_argument(
        "--no-real-nodes", action="store_true", help="with --all: skip real nodes"
    )
    subparser = commands.add_parser(
        "release", help="build lab-node archives for a release or a mirror"
    )
    subparser.add_argument("directory", type=Path, metavar="DIR")
    commands.add_parser("up", help="start the lab and run `pulumi up` on its stack")
    subparser = commands.add_parser("down", help="destroy the stack and stop the lab")
    subparser.add_argument(
        "--force", action="store_true", help="delete the lab's state without running Pulumi"
    )
    commands.add_parser("env", help="print shell exports for pulumi, kubectl, talosctl and helm")
    commands.add_parser("start", help="start the daemons only")
    commands.add_parser("stop", help="stop the daemons and keep all state")
    commands.add_parser("status", help="show daemons, IP addresses, servers and nodes")
    commands.add_parser("recover", help="recover the stack after pulumi was killed")
    subparser = commands.add_parser("rehearse", help="test your stack's next update on a copy")
    subparser.add_argument(
        "directory", type=Path, metavar="DIR", help="the Pulumi project's directory"
    )
    subparser.add_argument("--stack", help="default: the selected stack")
    subparser.add_argument(
        "--objects", type=Path, metavar="FILE", help="workloads from `kubectl get -o yaml`"
    )
    subparser = commands.add_parser("fault", help="inject a fault, such as lost_response")
    subparser.add_argument(
        "kind", help="the fault to inject; `list` shows pending faults, `clear` removes them"
    )
    subparser.add_argument(
        "field", nargs="*", metavar="KEY=VALUE", help="server=lab-cp-1, seconds=30 ..."
    )
    subparser = commands.add_parser("vpn", help="enable or disable access to private IP addresses")
    subparser.add_argument("switch", choices=("on", "off"))
    subparser.add_argument(
        "network", nargs="?", default="", help="name or ID; default: all networks"
    )
    subparser = commands.add_parser("logs", help="show the daemons' logs")
    subparser.add_argument("name", nargs="*", help="lab-node, hetzner; default: both")
    subparser.add_argument("-n", "--lines", type=int, default=40, help="default: 40")
    subparser.add_argument(
        "-f", "--follow", action="store_true", help="follow the logs until Ctrl-C"
    )
    return parser
