"""Entry point of the command `oxide`."""

# ruff: noqa: E402  the imports have to follow the setting of gRPC

from oxide_components.grpc_forks import disable_fork_handlers

disable_fork_handlers()

import argparse
import sys
from collections.abc import Sequence

from oxide_components.errors import OxideError

from .command_line import parse


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit code."""
    given = list(sys.argv[1:] if arguments is None else arguments)
    code = 1
    try:
        code = _run(parse(given))
    except SystemExit as end:
        # argparse has printed the help, or a usage error.
        code = int(end.code or 0)
    except (OxideError, OSError) as error:
        print(f"oxide: {error}", file=sys.stderr)
    except KeyboardInterrupt:
        code = 130
    if code and given[:1] == ["access"] and not sys.stdout.isatty():
        from .access import NO_ACCESS

        print(NO_ACCESS)
    return code


def _run(given: argparse.Namespace) -> int:
    from .dispatch import run_at_hetzner

    return run_at_hetzner(given)


if __name__ == "__main__":
    sys.exit(main())
