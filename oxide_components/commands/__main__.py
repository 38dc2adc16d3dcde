"""Entry point of the command `oxide`."""

import argparse
import sys
from collections.abc import Sequence
from contextlib import suppress

from oxide_components.clients.hetzner_client import ERRORS, way_out
from oxide_components.errors import OxideError
from oxide_components.facts.naming import ROLE_CONTROL_PLANE, ROLE_WORKER

from .access import NO_ACCESS, access, secrets
from .recovery.recover import recover
from .stack import PulumiCli


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command; returns its exit code."""
    given = list(sys.argv[1:] if arguments is None else arguments)
    code = 1
    try:
        code = _run(_parser().parse_args(given))
    except SystemExit as end:
        # Of argparse: the help, or what is wrong with the arguments.
        code = int(end.code or 0)
    except ERRORS as error:
        print(f"oxide: Hetzner: {error}; {way_out(error)}", file=sys.stderr)
    except (OxideError, OSError) as error:
        print(f"oxide: {error}", file=sys.stderr)
    except KeyboardInterrupt:
        code = 130
    if code and given[:1] == ["access"] and not sys.stdout.isatty():
        print(NO_ACCESS)
    return code


def _run(given: argparse.Namespace) -> int:
    if given.command == "move-in":
        from .move_in import move_in

        print(move_in(given.file, given.node))
        return 0
    pulumi = PulumiCli(given.stack, getattr(given, "cluster", None))
    match given.command:
        case "plan":
            # It knows the life cycles, whose import takes longer than the other commands.
            from .plan import plan

            detailed = given.detailed_exitcode
            return plan(
                pulumi,
                markdown=given.markdown,
                as_json=given.json,
                detailed=detailed,
                refresh=given.refresh,
            )
        case "recover":
            return recover(pulumi, confirmed=given.yes)
        case "replace":
            return _replace(pulumi, given)
        case "status" | "diagnose":
            return _check(pulumi, given)
        case "secrets":
            print(secrets(pulumi, given.patch))
        case "access":
            _access(pulumi)
    return 0


def _access(pulumi: PulumiCli) -> None:
    print(access(pulumi))
    if sys.stdout.isatty():
        hint = '# To run these lines in this shell: eval "$(bin/oxide access)"'
        print(hint, file=sys.stderr)


def _check(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .diagnose import diagnose
    from .status import status

    if given.command == "status":
        return status(pulumi, as_json=given.json, timeout=given.timeout)
    return diagnose(pulumi, as_json=given.json)


def _replace(pulumi: PulumiCli, given: argparse.Namespace) -> int:
    from .replace import Request, replace_node

    request = Request(
        node=given.node,
        confirmed=given.yes,
        new_server=given.new_server,
        erase_local_volumes=given.erase_local_volumes,
        ignore_stock=given.ignore_stock,
    )
    return replace_node(pulumi, request)


class _Version(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        """Import what knows the version only where somebody asks."""
        from oxide_components.plugin import VERSION

        print(f"oxide {VERSION}")
        parser.exit()


def _seconds(text: str) -> float:
    with suppress(ValueError):
        if 0 < float(text) <= 600:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text} is not a number of seconds above 0 and up to 600")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="oxide",
        description="What an operator runs beside `pulumi`, in the project's directory.",
    )
    parser.add_argument("--version", action=_Version, nargs=0, help="show the version and exit")
    commands = parser.add_subparsers(dest="command", required=True)

    def command(name: str, summary: str, more: str) -> argparse.ArgumentParser:
        found = commands.add_parser(name, help=summary, description=f"{summary}. {more}")
        found.add_argument("--stack", help="name of the stack; default: the selected one")
        return found

    entry = command(
        "access",
        'access to the cluster: eval "$(oxide access)"',
        "Writes kubeconfig and talosconfig below ~/.oxide/<organization>/<project>/<stack>, readable by you alone, and prints the lines "
        "that set KUBECONFIG and TALOSCONFIG.",
    )
    view = command(
        "status",
        "nodes, workloads, drift, dates and cost of the cluster",
        "Changes nothing. The exit code is 1 if something is wrong or could not be checked.",
    )
    view.add_argument("--json", action="store_true", help="print JSON")
    view.add_argument(
        "--timeout",
        type=_seconds,
        metavar="SECONDS",
        help="how long to wait for a first answer; default: 2 to 5, by the number of nodes",
    )
    check = command(
        "diagnose",
        "what is wrong with the cluster, and what to do",
        "Changes nothing. The exit code is 1 if something is wrong or could not be checked.",
    )
    check.add_argument("--json", action="store_true", help="print JSON")
    keep = command(
        "secrets",
        "the cluster's keys, to be kept for the day when the state is lost",
        "Prints them in plain text and writes no file.",
    )
    keep.add_argument(
        "--patch",
        choices=(ROLE_CONTROL_PLANE, ROLE_WORKER),
        help="print a machine config patch that restores these secrets on a node of this role",
    )
    which = "name of the cluster, if the stack has several: that of its output"
    for one in (entry, view, check, keep):
        one.add_argument("--cluster", help=which)
    ahead = command("plan", "what the next `pulumi up` does to each node", "Changes nothing.")
    form = ahead.add_mutually_exclusive_group()
    form.add_argument("--markdown", action="store_true", help="for a pull request")
    form.add_argument("--json", action="store_true", help="for machines")
    ahead.add_argument("--detailed-exitcode", action="store_true", help="2 where something changes")
    ahead.add_argument(
        "--refresh",
        action="store_true",
        help="compare with the running cluster; exit code 1 if a part of it does not answer",
    )
    finish = command(
        "recover",
        "finish what a killed `pulumi up` left",
        "Nothing is created twice. Asks before it breaks the stack's lock, and before each change.",
    )
    finish.add_argument("--yes", action="store_true", help="do not ask")
    renew = command(
        "replace",
        "give one node a new system",
        "Drains the node and rebuilds its server with the image and config of the last `pulumi up`. "
        "The server keeps its addresses and volumes. After an interruption, run it again.",
    )
    renew.add_argument("node", metavar="NODE", help="name of the node, such as prod-worker-2")
    for flag, meaning in {
        "--yes": "do not ask",
        "--new-server": "delete the server, and order a new one with `pulumi up --refresh`",
        "--ignore-stock": "with --new-server: continue even if the server type looks sold out",
        "--erase-local-volumes": "with --yes: continue even if the node has local PersistentVolumes",
    }.items():
        renew.add_argument(flag, action="store_true", help=meaning)
    arrival = commands.add_parser(
        "move-in",
        help="save what a new stack needs to take over a Talos cluster of another tool",
        description="Saves the cluster's keys and a snapshot of etcd in this directory, and prints what will differ and the settings "
        "of the new stack (docs/move-in.md). Changes nothing in the cluster.",
    )
    arrival.add_argument("file", help="its talosconfig, or the machine config of a control plane")
    arrival.add_argument("--node", help="address of a control plane that this machine reaches")
    return parser


if __name__ == "__main__":
    sys.exit(main())
