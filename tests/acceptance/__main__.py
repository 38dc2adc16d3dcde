"""
Tests one small cluster at the real Hetzner, from creation to deletion.

The cluster has the settings of a new project, and a private API load balancer. It is reconfigured,
upgraded, scaled up, healed and given other server types. `oxide verify --billed` runs after each
major step, and the results go into a report.

    HCLOUD_TOKEN=... make acceptance

The token's project must be empty (existing images are allowed and kept) and must allow 5 servers.
pulumi, kubectl and talosctl must be on PATH. Other variables:

- ACCEPTANCE_YES: 1 accepts the price without a prompt.
- ACCEPTANCE_SETTINGS: stack settings as JSON with string values, such as {"location": "hel1"} if
  Hetzner refuses the server type in nbg1.
- ACCEPTANCE_OTHER_TYPE: the workers' later server types, in order. Default: cx43,cpx32.
- ACCEPTANCE_SKIP: the value of `oxide verify --skip`.
- ACCEPTANCE_REPORT: the report's file. Default: acceptance-report.md.
- HCLOUD_ENDPOINT: a different Hetzner API, such as the lab's.
"""

import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from hcloud import APIException, Client
from requests import RequestException

from lab.tools.progress import duration
from oxide_components.common.process.progress import comes_true
from tests.acceptance.report import Report

from .cluster import YES, Cluster
from .lifecycle import live
from .offer import cost_text
from .project import contents
from .settings import stack_settings
from .steps import recorded_step
from .stock import check_stock
from .stopping import ignore_interrupts


def main() -> None:
    """Return 0 if every step passed and no resources are left."""
    if missing := [tool for tool in ("pulumi", "kubectl", "talosctl") if not shutil.which(tool)]:
        sys.exit(f"{', '.join(missing)} not found on PATH; see README.md to install them")
    settings = stack_settings()
    endpoint = os.environ.get("HCLOUD_ENDPOINT", "https://api.hetzner.cloud/v1")
    cloud = Client(token=os.environ.get("HCLOUD_TOKEN", ""), api_endpoint=endpoint)
    try:
        before, cost = contents(cloud), cost_text(cloud, settings)
    except KeyError as error:
        sys.exit(
            f"{error} is not sold by Hetzner; choose another type or location in ACCEPTANCE_SETTINGS"
        )
    except (APIException, RequestException) as error:
        sys.exit(f"{endpoint}: {error}; HCLOUD_TOKEN must be a token with read and write access")
    if others := ", ".join(sorted(one for one in before if not one.startswith("image "))):
        sys.exit(f"the project is not empty: {others}; use the token of an empty project")
    print(f"{endpoint}: {cost}.")
    if os.environ.get("ACCEPTANCE_YES") != "1":
        print("Continue? [y/N] ", end="", flush=True)
        if sys.stdin.readline().strip().lower() != "y":
            sys.exit("nothing was created")

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    begin, passed, report = time.monotonic(), False, Report(endpoint, settings["location"])
    with tempfile.TemporaryDirectory(prefix="oxide-", ignore_cleanup_errors=True) as folder:
        cluster = Cluster(Path(folder))
        # The failing step has already printed its error.
        with suppress(Exception, KeyboardInterrupt):
            with recorded_step(report, "order one server of each type"):
                check_stock(cloud, settings)
            try:
                live(cluster, cloud, settings, report)
            finally:
                ignore_interrupts()
                with recorded_step(report, "destroy"):
                    cluster.run("pulumi", "destroy", *YES)
            passed = report.has_passed
    # Primary IPs may be deleted a moment after their servers.
    comes_true(lambda: contents(cloud) <= before, 30, interval=5)
    left = ", ".join(sorted(contents(cloud) - before))
    verdict = f"{'passed' if passed else 'FAILED'} after {duration(time.monotonic() - begin)}"
    rest = f"delete these leftovers in Hetzner's console: {left}" if left else "nothing is left"
    file = Path(os.environ.get("ACCEPTANCE_REPORT", "acceptance-report.md"))
    try:
        file.write_text(report.text(f"{verdict}; {rest}") + "\n")
        print(f"wrote {file}")
    except OSError as error:
        print(f"{report.text(verdict)}\n\ncannot write {file}: {error.strerror}")
    print(f"{verdict}; {rest}")
    sys.exit(not passed or bool(left))


if __name__ == "__main__":
    main()
