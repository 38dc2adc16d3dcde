"""The commands, flags and help texts of `oxide`. They are also documented in docs/cli.md."""

import argparse
from collections.abc import Callable, Sequence
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path

from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE, ROLE_WORKER
from oxide_components.engine.oxide_version import version_with_commit
from oxide_components.messages.own_command import spelled

from .usage import Parser
from .verify.checks import IMAGE, Check

type _Add = Callable[..., argparse.ArgumentParser]
"""
The type of the function that adds a subcommand to the parser, given the subcommand's name, one-line
summary and longer description.
"""

_READ_ONLY = "Changes nothing. Exits with 1 if it finds a problem or cannot complete a check."
_NO_PROMPTS = "do not ask for confirmation"


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    """Parse a command line. Only `new` accepts unknown flags, which it gets as `others`."""
    parser = command_line()
    words = _with_flags_for_words(arguments)
    is_own_flag = words[0] == "-h" or any(
        flag.startswith(words[0]) for flag in ("--help", "--version")
    )
    if words[0] not in parser.commands and not (is_own_flag and words[0].strip("-")):
        parser.reject_command(words)
    args, others = parser.parse_known_args(words)
    if args.command == "new":
        args.others = others
    elif others:
        parser.commands[args.command].reject_extra(args, others[0])
    elif args.command == "volumes":
        _check_volumes(parser.commands[args.command], args)
    return args


def _check_volumes(parser: Parser, args: argparse.Namespace) -> None:
    """Reject the arguments that belong to the other action."""
    if args.action == "list" and (args.id or args.yes):
        parser.reject("only delete takes IDs and --yes", "remove them to list all volumes")
    if args.action == "delete" and not args.id:
        parser.reject("ID is missing", "add the ID of a volume, as `oxide volumes` lists it")
    if args.action == "delete" and args.json:
        parser.reject("only list takes --json", "remove the flag")


def _with_flags_for_words(arguments: Sequence[str]) -> Sequence[str]:
    """Translate `help [COMMAND]` and `version`, which other tools have as commands."""
    match arguments:
        case [] | ["help"] | ["help", "help" | "version"]:
            return ["--help"]
        case ["help", command, *_]:
            return [command, "--help"]
        case ["version" | "-v" | "-V", *_]:
            return ["--version"]
    return arguments


def command_line() -> Parser:
    """Return the parser of all commands."""
    parser = Parser(
        prog="oxide",
        description="Create a project, and inspect and repair its cluster. "
        "Run the commands for a cluster in the project directory. `pulumi up` creates and changes "
        "the cluster, and `pulumi destroy` deletes it.",
        epilog="Run `oxide help COMMAND` for the flags of a command. If a message cites a page "
        "such as docs/backups.md, read it with `oxide docs docs/backups.md`.",
    )
    parser.add_argument(
        "--version",
        action="version",
        version=f"oxide {version_with_commit()}",
        help="show the version and exit",
    )
    commands = parser.add_subparsers(dest="command", required=True, title="commands")

    def add(
        name: str, summary: str, details: str, *, stack: bool = True, cluster: bool = False
    ) -> argparse.ArgumentParser:
        description = f"{summary[0].upper()}{summary[1:]}. {details}"
        command = commands.add_parser(name, help=summary, description=description)
        if stack:
            command.add_argument("-s", "--stack", help="stack to use (default: the selected stack)")
        if cluster:
            command.add_argument("--cluster", help="cluster to use, if the stack has several")
        return command

    inspecting = (_access, _checks, _verify, _plan, _config, _secrets)
    helping = (_docs, _schema, _completion)
    repairing = (_firewall, _recover, _replace, _reconnect, _volumes)
    for declare in (_new, _init, *inspecting, *repairing, _move_in, *helping):
        declare(add)
    return parser


def _new(add: _Add) -> None:
    new = add(
        "new",
        "create a project, or update Oxide in one",
        "Asks for the Hetzner token, the location and the node counts, and installs the "
        "project. Creates nothing at Hetzner. Passes other flags to `pulumi new`.",
        stack=False,
    )
    new.add_argument("directory", metavar="DIRECTORY", type=Path, help="the project's directory")
    new.add_argument(
        "-c",
        "--config",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="set a setting, such as workers=3 or talos.diskEncryption=false",
    )
    new.add_argument("-n", "--name", help="name of the project (default: that of the directory)")
    new.add_argument("-s", "--stack", help="name of the stack and the cluster (default: the same)")
    new.add_argument(
        "--secrets-provider",
        default="default",
        metavar="PROVIDER",
        help="as in `pulumi stack init`",
    )
    for flags, meaning in {
        ("-y", "--yes"): "ask no questions",
        ("-f", "--force"): "write into a directory that is not empty",
        ("-g", "--generate-only"): "only write the files, and print the remaining commands",
    }.items():
        new.add_argument(*flags, action="store_true", help=meaning)


def _init(add: _Add) -> None:
    add(
        "init",
        "add Oxide's plugin to an existing Pulumi program",
        "Run it in the project directory. Writes the launcher bin/pulumi-resource-oxide and its "
        "entry in Pulumi.yaml. Updates an older launcher, and never overwrites an edited one.",
        stack=False,
    )


def _access(add: _Add) -> None:
    add(
        "access",
        "set up kubectl and talosctl for the cluster",
        "Writes the kubeconfig and the talosconfig below ~/.oxide with mode 600, and prints shell "
        + spelled(
            'commands that set KUBECONFIG and TALOSCONFIG. Use it as: eval "$(oxide access)"'
        ),
        cluster=True,
    )


def _checks(add: _Add) -> None:
    summary = "show nodes, workloads, drift, expiry dates and cost"
    status = add("status", summary, _READ_ONLY, cluster=True)
    status.add_argument("--json", action="store_true", help="print JSON")
    status.add_argument(
        "--timeout",
        type=_seconds,
        metavar="SECONDS",
        help="seconds to wait for the first response (default: 2 to 5, longer with more nodes)",
    )
    summary = "list the cluster's problems and how to fix them"
    diagnose = add("diagnose", summary, _READ_ONLY, cluster=True)
    diagnose.add_argument("--json", action="store_true", help="print JSON")


def _verify(add: _Add) -> None:
    verify = add(
        "verify",
        "test the cluster with real traffic",
        "Runs pods in a temporary namespace. Exits with 1 if a check fails or cannot be completed.",
        cluster=True,
    )
    verify.add_argument("--json", action="store_true", help="print JSON")
    verify.add_argument(
        "--billed",
        action="store_true",
        help="also test a volume and a load balancer, which Hetzner bills for one hour",
    )
    verify.add_argument(
        "--skip",
        type=_check_names,
        action="extend",
        default=[],
        metavar="CHECKS",
        help=f"checks to skip, separated by commas: {', '.join(Check)}",
    )
    verify.add_argument("--image", default=IMAGE, help=f"BusyBox image (default: {IMAGE})")
    verify.add_argument(
        "--age-key", metavar="FILE", help="private age key, to check the newest backup's content"
    )


def _plan(add: _Add) -> None:
    plan = add(
        "plan",
        "show what the next `pulumi up` would do to each node",
        "Changes nothing. Exits with 1 if the update would be rejected.",
    )
    form = plan.add_mutually_exclusive_group()
    form.add_argument("--markdown", action="store_true", help="print Markdown for a pull request")
    form.add_argument("--json", action="store_true", help="print JSON")
    plan.add_argument(
        "--detailed-exitcode", action="store_true", help="exit with 2 if there are changes"
    )
    plan.add_argument(
        "--refresh",
        action="store_true",
        help="also check the running cluster for drift; exit with 1 if a node or API is unreachable",
    )


def _config(add: _Add) -> None:
    config = add(
        "config",
        "show the machine config that the next `pulumi up` would apply",
        "Masks secrets, and does not change the cluster. Also works before the cluster exists.",
        cluster=True,
    )
    config.add_argument(
        "node",
        metavar="NODE",
        nargs="?",
        help="name of a node or pool (default: the first control plane, or all nodes with --diff "
        "or --out)",
    )
    form = config.add_mutually_exclusive_group()
    form.add_argument("--diff", action="store_true", help="compare with the running nodes")
    form.add_argument(
        "--out",
        type=Path,
        metavar="DIR",
        help="write controlplane.yaml, worker.yaml and worker-POOL.yaml to DIR, with mode 600",
    )
    config.add_argument("--show-secrets", action="store_true", help="do not mask secrets")


def _secrets(add: _Add) -> None:
    secrets = add(
        "secrets",
        "print the cluster's CAs, keys and tokens as a Talos secrets.yaml",
        "The output is not encrypted. Store it safely: you need it if the stack's state is lost.",
        cluster=True,
    )
    form = secrets.add_mutually_exclusive_group()
    form.add_argument(
        "--patch",
        choices=(ROLE_CONTROL_PLANE, ROLE_WORKER),
        help="print a machine config patch instead, to restore the secrets on a node of this role",
    )
    form.add_argument(
        "--volumes",
        action="store_true",
        help="print the passphrase of encrypted volumes instead, and save it in ~/.oxide, so that "
        "a destroy may keep the volumes",
    )


def _firewall(add: _Add) -> None:
    firewall = add(
        "firewall",
        "give an IP address temporary access to the APIs, or end it",
        "Uses a separate Hetzner firewall, and runs no Pulumi update. Also removes access that "
        "has expired.",
    )
    firewall.add_argument(
        "action", metavar="ACTION", choices=("open", "close"), help="open or close"
    )
    firewall.add_argument(
        "--address", type=_address, help="IPv4 address (default: this machine's public address)"
    )
    firewall.add_argument(
        "--hours",
        type=_hours,
        default=6,
        help="with open: hours after which a later call removes the access (default: 6)",
    )


def _recover(add: _Add) -> None:
    recover = add(
        "recover",
        "finish a `pulumi up` that was killed",
        "Removes the stack's lock, adds the resources that the killed run created to the state, "
        "and runs `pulumi refresh` and `pulumi up`. Make sure that no other update is running.",
    )
    recover.add_argument("--yes", action="store_true", help=_NO_PROMPTS)


def _replace(add: _Add) -> None:
    replace = add(
        "replace",
        "reinstall nodes",
        "Drains each node, erases its disk, and rebuilds its server with the image and config of "
        "the last `pulumi up`. The server keeps its IP addresses and Hetzner volumes. If the "
        "command is interrupted, run it again.",
    )
    replace.add_argument(
        "node", metavar="NODE", nargs="+", help="names of one or more nodes, such as prod-worker-2"
    )
    for flag, meaning in {
        "--yes": _NO_PROMPTS,
        "--new-server": "delete the server, and create a new one with `pulumi up --refresh`",
        "--new-address": "only restart the node with a new public IP address, and erase nothing",
        "--ignore-stock": "with --new-server: delete the server without checking the stock",
        "--erase-local-volumes": "continue even if a node has, or may have, local PersistentVolumes",
    }.items():
        replace.add_argument(flag, action="store_true", help=meaning)


def _reconnect(add: _Add) -> None:
    reconnect = add(
        "reconnect",
        "give a PVC its volume again, after its deletion or a restore",
        "Gives the named volumes back to their PVCs. After a restore, it also detaches volumes "
        "from the wrong servers, and reserves volumes for the PVCs that the snapshot lacks. Never "
        "deletes a volume. If the command is interrupted, run it again.",
        cluster=True,
    )
    reconnect.add_argument(
        "volume",
        metavar="VOLUME",
        nargs="*",
        type=_volume_id,
        help="ID of a volume that its PVC should get, even in place of another one",
    )
    reconnect.add_argument(
        "--after-restore",
        action="store_true",
        help="also delete Nodes without a server, and reboot the workers once",
    )
    reconnect.add_argument(
        "--yes", action="store_true", help="ask nothing, and exchange only the named volumes"
    )


def _volumes(add: _Add) -> None:
    volumes = add(
        "volumes",
        "list the cluster's volumes and their cost, or delete unused ones",
        "A deletion shows what goes, asks, and deletes each volume with its data and its released "
        "PersistentVolume. It refuses a volume that may be needed. If the command is interrupted, "
        "run it again.",
        cluster=True,
    )
    volumes.add_argument(
        "action",
        metavar="ACTION",
        nargs="?",
        choices=("list", "delete"),
        default="list",
        help="list or delete (default: list)",
    )
    volumes.add_argument(
        "id", metavar="ID", nargs="*", type=_volume_id, help="with delete: ID of a volume"
    )
    volumes.add_argument("--json", action="store_true", help="with list: print JSON")
    volumes.add_argument("--yes", action="store_true", help=f"with delete: {_NO_PROMPTS}")


def _move_in(add: _Add) -> None:
    move_in = add(
        "move-in",
        "prepare the migration of an existing Talos cluster to a new stack",
        "Saves the cluster's secrets and an etcd snapshot in the current directory. Prints how "
        "the new cluster will differ from the old one, and the commands that configure the new "
        "stack (docs/move-in.md). Does not change the old cluster.",
        stack=False,
    )
    move_in.add_argument(
        "file", help="talosconfig of the cluster, or machine config of a control plane"
    )
    move_in.add_argument("--node", help="address of a control plane that this machine can reach")


def _docs(add: _Add) -> None:
    docs = add(
        "docs",
        "read the manual of this version",
        "Without PAGE, lists the pages.",
        stack=False,
    )
    docs.add_argument(
        "page",
        metavar="PAGE",
        nargs="*",
        help="page or section as messages cite it, such as docs/backups.md#the-state, or backups",
    )


def _schema(add: _Add) -> None:
    add(
        "schema",
        "print the JSON Schema of the project's stack files",
        "Editors use it to complete and check settings (docs/cli.md#oxide-schema).",
        stack=False,
    )


def _completion(add: _Add) -> None:
    completion = add(
        "completion",
        "print a script for tab completion",
        spelled('Use it as: eval "$(oxide completion bash)"'),
        stack=False,
    )
    completion.add_argument("shell", metavar="SHELL", choices=("bash", "zsh"), help="bash or zsh")


def _check_names(text: str) -> list[Check]:
    if unknown := [name for name in text.split(",") if name not in list(Check)]:
        raise argparse.ArgumentTypeError(f"no check is named {unknown[0]}; use {', '.join(Check)}")
    return list(map(Check, text.split(",")))


def _volume_id(text: str) -> str:
    if text.isascii() and text.isdigit():
        return text.lstrip("0") or "0"
    raise argparse.ArgumentTypeError(f"{text} is not a volume ID, as in `hcloud volume list`")


def _address(text: str) -> str:
    with suppress(ValueError):
        return str(IPv4Address(text.removesuffix("/32")))
    raise argparse.ArgumentTypeError(f"{text} is not one IPv4 address, such as 203.0.113.7")


def _hours(text: str) -> float:
    with suppress(ValueError):
        if 0 < float(text) <= 168:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text} is not a number of hours above 0 and up to 168")


def _seconds(text: str) -> float:
    with suppress(ValueError):
        if 0 < float(text) <= 600:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text} is not a number of seconds above 0 and up to 600")
