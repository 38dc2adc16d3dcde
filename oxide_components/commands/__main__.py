"""Entry point of the command `oxide`."""

# ruff: noqa: E402  the imports have to follow the setting of gRPC

from oxide_components.common.process.grpc_forks import disable_fork_handlers

disable_fork_handlers()

import argparse
import atexit
import gc
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from oxide_components.common.process.garbage import raise_collection_threshold
from oxide_components.errors import OxideError

from .command_line import parse
from .output.streams import filtered_output, unfiltered_stdout
lazy from . import manual
lazy from .access import NO_ACCESS
lazy from .completion import completion_script
lazy from .dispatch import run_at_hetzner
lazy from .init.command import init
lazy from .stack_schema import schema_of_project


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit code."""
    if not _has_file_locks():
        print("oxide: this system is not supported; use Linux, macOS or WSL", file=sys.stderr)
        return 1
    argv = list(sys.argv[1:] if arguments is None else arguments)
    try:
        code = _run_filtered(parse(argv))
    except SystemExit as end:
        # argparse has printed the help, or a usage error.
        code = int(end.code or 0)
    except KeyboardInterrupt:
        code = 130
    if code and argv[:1] == ["access"] and not sys.stdout.isatty():
        print(NO_ACCESS)
    return code


def _has_file_locks() -> bool:
    try:
        import fcntl  # noqa: F401
    except ImportError:
        return False
    return True


def _run_filtered(args: argparse.Namespace) -> int:
    with filtered_output():
        try:
            return _run(args)
        except (OxideError, OSError) as error:
            print(f"oxide: {error}", file=sys.stderr)
            return 1


def _run(args: argparse.Namespace) -> int:
    """Run the subcommand. Those that need no stack do not wait for the imports of the clients."""
    if args.command == "docs":
        _docs(" ".join(args.page))
    elif args.command == "init":
        init()
    elif args.command == "schema":
        _write(schema_of_project(Path.cwd()))
    elif args.command == "completion":
        _write(completion_script(args.shell))
    else:
        return run_at_hetzner(args)
    return 0


@unfiltered_stdout()
def _docs(citation: str) -> None:
    if not citation:
        _write(manual.contents())
    elif sys.stdout.isatty():
        manual.print_highlighted(manual.look_up(citation))
    else:
        _write(manual.look_up(citation))


@unfiltered_stdout()
def _write(text: str) -> None:
    """Print UTF-8 in any locale. A reader such as `head` may stop early."""
    try:
        sys.stdout.buffer.write(text.encode())
        sys.stdout.flush()
    except BrokenPipeError:
        # Python flushes again when it exits.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


if __name__ == "__main__":
    raise_collection_threshold()
    atexit.register(gc.freeze)
    sys.exit(main())
