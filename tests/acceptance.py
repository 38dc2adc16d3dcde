"""
Tests one small cluster at the real Hetzner, from creation to deletion.

The cluster is reconfigured, upgraded, scaled up, healed, and given a server type of another family.
The test prints the firmware and the routes of each node.

    HCLOUD_TOKEN=... make acceptance

The token's project must be empty (existing images are allowed and kept) and must allow 5 servers.
pulumi, kubectl and talosctl must be on PATH. Other variables:

- ACCEPTANCE_YES: 1 accepts the price without a prompt.
- ACCEPTANCE_SETTINGS: stack settings as JSON with string values, such as {"location": "hel1"} if
  nbg1 is sold out.
- ACCEPTANCE_OTHER_TYPE: the workers' second server type, of another family. Default: cpx22.
- HCLOUD_ENDPOINT: a different Hetzner API, such as the lab's.
"""

import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from textwrap import indent

from hcloud import APIException, Client
from requests import RequestException

from lab.program import copy_program
from lab.tools.progress import duration
from oxide_components.engine.progress import comes_true
from oxide_components.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION

NAME = "acceptance"
"""Name of stack and cluster."""

_KINDS = (
    *("servers", "networks", "firewalls", "primary_ips", "floating_ips", "load_balancers"),
    *("volumes", "placement_groups", "ssh_keys", "certificates"),
)
_OTHER_TYPE = os.environ.get("ACCEPTANCE_OTHER_TYPE", "cpx22")
_YES = ("--yes", "--skip-preview")


class _Cluster:
    """
    Drives the cluster through the command line. Its state is deleted with the project directory.
    """

    def __init__(self, project: Path) -> None:
        copy_program(project)
        self._project = project
        self._env = {
            **os.environ,
            "PULUMI_BACKEND_URL": f"file://{project}",
            "PULUMI_CONFIG_PASSPHRASE": secrets.token_urlsafe(),
            "PULUMI_STACK": NAME,
            "KUBECONFIG": str(project / "kubeconfig"),
            "TALOSCONFIG": str(project / "talosconfig"),
        }

    def run(self, *command: str) -> str:
        """Run a command and return its output. Raise RuntimeError with the output if it fails."""
        with subprocess.Popen(
            command,
            cwd=self._project,
            env=self._env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            # Keep the terminal's Ctrl-C away from Pulumi: it gets one signal below, and a second
            # would abort it.
            start_new_session=True,
        ) as child:
            try:
                said, _ = child.communicate()
            except KeyboardInterrupt:
                _ignore_interrupts()
                os.killpg(child.pid, signal.SIGINT)
                # Wait until Pulumi has saved its pending resources, or the destroy would miss them.
                child.communicate()
                raise
        if child.returncode:
            raise RuntimeError(f"{' '.join(command)}:\n{said}")
        return said

    def up(self, settings: Mapping[str, str], nodes: int, *shown: str) -> None:
        """
        Apply settings, then check the Ready nodes, the text of `kubectl get nodes`, and `diagnose`.
        """
        plain = (f"--plaintext={path}={value}" for path, value in settings.items())
        self.run("pulumi", "config", "set-all", "--path", *plain)
        self.run("pulumi", "up", "--refresh", *_YES)
        self.run("sh", "-c", "pulumi stack output kubeconfig --show-secrets > kubeconfig")
        table = self.run("kubectl", "get", "nodes", "--no-headers", "-o=wide", "--show-labels")
        wanted = (" Ready ", *shown)
        fit = [row for row in table.splitlines() if all(text in row for text in wanted)]
        if len(fit) != nodes:
            raise RuntimeError(f"{len(fit)} nodes show {', '.join(wanted)}, not {nodes}:\n{table}")
        self.run("bin/oxide", "diagnose")

    def print_hardware(self) -> None:
        """Print what only the real Hetzner can show: how each node has booted, and its routes."""
        self.run("sh", "-c", "pulumi stack output talosconfig --show-secrets > talosconfig")
        for node in json.loads(self.run("kubectl", "get", "nodes", "-o=json"))["items"]:
            addresses = {one["type"]: one["address"] for one in node["status"]["addresses"]}
            talosctl = ("talosctl", "--nodes", addresses["InternalIP"])
            try:
                entries = self.run(*talosctl, "list", "/sys/firmware").split()
                firmware = "UEFI" if "efi" in entries else "BIOS"
            except RuntimeError as error:
                firmware = f"unknown ({_last_line(error)})"
            try:
                routes = self.run(*talosctl, "get", "routes")
            except RuntimeError as error:
                routes = f"routes unknown ({_last_line(error)})"
            print(f"  {node['metadata']['name']}: firmware {firmware}")
            print(indent(routes.rstrip(), "    "), flush=True)


def _last_line(error: Exception) -> str:
    return str(error).strip().splitlines()[-1].strip()


def _live(cluster: _Cluster, cloud: Client, settings: dict[str, str]) -> None:
    rolled_out = ("kubectl", "rollout", "status", "deployment/web", "--timeout=5m")
    with _step("create 3 control planes and 1 worker"):
        cluster.run("pulumi", "stack", "init", NAME, "--no-select")
        # Pass the token through stdin, because all local users can read command arguments.
        token = 'printf %s "$HCLOUD_TOKEN" | pulumi config set --secret hcloud:token'
        cluster.run("sh", "-c", token)
        cluster.up(settings, 4)
    cluster.print_hardware()
    with _step("find nothing to change"):
        cluster.run("pulumi", "refresh", *_YES)
        cluster.run("pulumi", "up", "--expect-no-changes", *_YES)
    with _step("run 2 pods"):
        image = "--image=registry.k8s.io/pause:3.10"
        cluster.run("kubectl", "create", "deployment", "web", image, "--replicas=2")
        cluster.run(*rolled_out)
    with _step("label all nodes"):
        label = {"talos.patches.all[0]": "machine: {nodeLabels: {acceptance: labelled}}"}
        cluster.up(label, 4, "acceptance=labelled")
    new = {"talosVersion": DEFAULT_TALOS_VERSION, "kubernetesVersion": DEFAULT_KUBERNETES_VERSION}
    shown = (f"Talos ({DEFAULT_TALOS_VERSION})", f" v{DEFAULT_KUBERNETES_VERSION} ")
    with _step("upgrade " + ", ".join(f"{key} {settings[key]} -> {new[key]}" for key in new)):
        cluster.up(new, 4, *shown)
    with _step("add a worker"):
        cluster.up({"workers": "2"}, 5, *shown)
    with _step("lose a worker and get it back"):
        cloud.servers.get_by_name(f"{NAME}-worker-1").delete().wait_until_finished()
        cluster.up({"workers": "2"}, 5, *shown)
        cluster.run(*rolled_out)
    for name in (f"{NAME}-worker-2", f"{NAME}-cp-2"):
        with _step(f"rebuild {name} with oxide replace"):
            before = cloud.servers.get_by_name(name).id
            cluster.run("bin/oxide", "replace", name, "--yes")
            if cloud.servers.get_by_name(name).id != before:
                raise RuntimeError(f"{name} has a different server")
            cluster.run("pulumi", "up", "--refresh", "--expect-no-changes", *_YES)
            cluster.run(*rolled_out)
    with _step(f"change the workers' type {settings['workerServerType']} -> {_OTHER_TYPE}"):
        cluster.up({"workerServerType": _OTHER_TYPE}, 5, *shown)
        workers = cloud.servers.get_all(label_selector="pool=worker")
        if (types := {one.server_type.name for one in workers}) != {_OTHER_TYPE}:
            raise RuntimeError(f"the workers have the types {', '.join(sorted(types))}")
        cluster.run(*rolled_out)
    cluster.print_hardware()


@contextmanager
def _step(title: str) -> Iterator[None]:
    """Print a step's title, duration and error, if any."""
    print(f"{title} ... ", end="", flush=True)
    begin, problem = time.monotonic(), ""
    try:
        yield
    except BaseException as error:
        problem = f", failed: {str(error) or 'interrupted'}"
        raise
    finally:
        print(f"{duration(time.monotonic() - begin)}{problem}", flush=True)


def _ignore_interrupts() -> None:
    """Ignore interrupts from now on: leftover resources cost money."""
    for number in (signal.SIGINT, signal.SIGTERM):
        # Not SIG_IGN, which children would inherit.
        signal.signal(number, lambda *_: None)


def contents(cloud: Client) -> set[str]:
    """The kind, name and ID of every object in a project."""
    found = {kind: getattr(cloud, kind).get_all() for kind in _KINDS}
    found["images"] = cloud.images.get_all(type=["snapshot", "backup"])
    return {
        f"{kind[:-1].replace('_', ' ')} {one.name or one.description} (id {one.id})"
        for kind, listed in found.items()
        for one in listed
    }


def _cost(cloud: Client, settings: Mapping[str, str]) -> str:
    """
    Describe the test's cost at list price, in started hours. Raise KeyError if a type is not sold.
    """
    prices = {
        (kind.name, price["location"]): float(price["price_hourly"]["gross"])
        for kind in cloud.server_types.get_all()
        for price in kind.prices or ()
    }
    location = settings["location"]
    control_planes, workers = settings["controlPlaneServerType"], settings["workerServerType"]
    hourly = 3 * prices[control_planes, location] + 2 * prices[workers, location]
    # One worker is lost, and two servers, which cost about as much, write the images of both Talos
    # versions.
    total = hourly + 3 * prices[workers, location] + 2 * prices[_OTHER_TYPE, location]
    return (
        f"3 {control_planes} and 2 {workers} in {location} for about an hour, at {hourly:.3f} per "
        f"hour. With 3 more workers and 2 {_OTHER_TYPE} that run for minutes, the total is "
        f"{total:.2f}. These are Hetzner's list prices in your currency, with VAT and without "
        "public IP addresses"
    )


def main() -> None:
    """Return 0 if every step passed and no resources are left."""
    if missing := [tool for tool in ("pulumi", "kubectl", "talosctl") if not shutil.which(tool)]:
        sys.exit(f"{', '.join(missing)} not found on PATH; see README.md to install them")
    talos, _, talos_patch = DEFAULT_TALOS_VERSION.rpartition(".")
    major, minor, patch = DEFAULT_KUBERNETES_VERSION.split(".")
    settings = {
        **{"controlPlanes": "3", "workers": "1", "deletionProtection": "false"},
        **{"location": "nbg1", "controlPlaneServerType": "cx23", "workerServerType": "cx23"},
        "talosVersion": f"{talos}.{int(talos_patch) - 1}",
        # An older minor has had at least as many patches.
        "kubernetesVersion": f"{major}.{int(minor) - 1}.{patch}",
        **json.loads(os.environ.get("ACCEPTANCE_SETTINGS", "{}")),
    }
    endpoint = os.environ.get("HCLOUD_ENDPOINT", "https://api.hetzner.cloud/v1")
    cloud = Client(token=os.environ.get("HCLOUD_TOKEN", ""), api_endpoint=endpoint)
    try:
        before, cost = contents(cloud), _cost(cloud, settings)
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
    begin, passed = time.monotonic(), False
    with tempfile.TemporaryDirectory(prefix="oxide-", ignore_cleanup_errors=True) as folder:
        cluster = _Cluster(Path(folder))
        # The failing step has already printed its error.
        with suppress(Exception, KeyboardInterrupt):
            try:
                _live(cluster, cloud, settings)
            finally:
                _ignore_interrupts()
                with _step("destroy"):
                    cluster.run("pulumi", "destroy", *_YES)
            passed = True
    # Primary IPs may be deleted a moment after their servers.
    comes_true(lambda: contents(cloud) <= before, 30, interval=5)
    left = ", ".join(sorted(contents(cloud) - before))
    verdict = f"{'passed' if passed else 'FAILED'} after {duration(time.monotonic() - begin)}"
    rest = f"delete these leftovers in Hetzner's console: {left}" if left else "nothing is left"
    print(f"{verdict}; {rest}")
    sys.exit(not passed or bool(left))


if __name__ == "__main__":
    main()
