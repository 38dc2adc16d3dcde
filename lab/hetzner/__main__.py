"""`python -m lab.hetzner`: run the emulator until SIGTERM or SIGINT."""

import argparse
import signal
import sys
from pathlib import Path

from lab.hetzner import serve
from lab.hetzner.settings import Settings


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m lab.hetzner", description=__doc__)
    add = parser.add_argument
    add("--listen", default="127.0.0.1:0", metavar="HOST:PORT", help="loopback only")
    add("--state-file", type=Path, metavar="FILE", help="default: in memory only")
    add("--nodes", metavar="URL", help="URL of lab-node; default: servers run no machines")
    add("--public-prefix", default="127.16", metavar="A.B", help="prefix of public IPv4 addresses")
    add("--rescue-port", type=int, default=0, help="SSH port of the rescue systems; default: any")
    add("--token", default="", help="the accepted API token; default: any")
    add("--other-token", default="", help="the token of a second, empty project; default: none")
    add("--talos-version", action="append", metavar="VERSION", help="seed snapshots; repeatable")
    add("--action-seconds", type=float, default=0.2, help="duration of a server creation")
    add("--requests-per-hour", type=int, default=3600, help="rate limit; 0 disables it")
    add("--server-limit", type=int, default=250, help="maximum servers per project")
    return parser.parse_args()


def main() -> int:
    """Run and return the exit code."""
    args = _arguments()
    defaults = Settings(token="")
    settings = Settings(
        token=args.token,
        other_token=args.other_token,
        state_file=args.state_file,
        nodes_url=args.nodes,
        public_prefix=args.public_prefix,
        rescue_port=args.rescue_port,
        talos_versions=tuple(args.talos_version or defaults.talos_versions),
        action_seconds=args.action_seconds,
        requests_per_hour=args.requests_per_hour,
        server_limit=args.server_limit,
    )
    try:
        listener = serve.listen(args.listen)
    except (OSError, ValueError) as error:
        print(f"hetzner: cannot listen on {args.listen}: {error}", file=sys.stderr)
        return 1
    host, port = listener.getsockname()
    print(f"hetzner: http://{host}:{port}/v1", flush=True)
    server = serve.server(settings)
    # uvicorn raises the signal again once it has stopped; a requested stop is not a failure.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    signal.signal(signal.SIGINT, lambda *_: sys.exit(0))
    server.run(sockets=[listener])
    return 0 if server.started else 1


if __name__ == "__main__":
    sys.exit(main())
