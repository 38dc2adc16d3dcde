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
from functools import partial
from itertools import pairwise
from pathlib import Path
from textwrap import indent
from typing import Any

import yaml
from hcloud import APIException, Client
from requests import RequestException

from lab.paths import ROOT
from lab.program import copy_program
from lab.tools.progress import duration
from oxide_components.clients.hetzner.client import ACTION_TIMEOUT
from oxide_components.commands.new.first_settings import first_settings
from oxide_components.common.facts.naming import api_load_balancer_name
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION
from oxide_components.common.process.progress import comes_true
from oxide_components.provider.hetzner.ssh_key import public_key
from oxide_components.provider.hetzner.temporary_servers import delete_all, is_delivered, order
from tests.acceptance.report import Report, Stage

NAME = "acceptance"
"""Name of stack and cluster."""

_KINDS = (
    *("servers", "networks", "firewalls", "primary_ips", "floating_ips", "load_balancers"),
    *("volumes", "placement_groups", "ssh_keys", "certificates"),
)
_OTHER_TYPES = os.environ.get("ACCEPTANCE_OTHER_TYPE", "cx43,cpx32").split(",")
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

    def verify(self) -> dict[str, Any]:
        """Return the report of `oxide verify --billed`, also if checks have failed."""
        skip = [f"--skip={names}"] if (names := os.environ.get("ACCEPTANCE_SKIP")) else []
        file = self._project / "verify.json"
        try:
            self.run(
                "sh", "-c", f'exec bin/oxide verify --billed --json "$@" >{file.name}', "-", *skip
            )
        except RuntimeError:
            if not file.read_text():
                raise
        return dict(json.loads(file.read_text()))

    def print_routes(self) -> None:
        """Print each node's routes, which come from Hetzner's DHCP."""
        self.run("sh", "-c", "pulumi stack output talosconfig --show-secrets > talosconfig")
        for node in json.loads(self.run("kubectl", "get", "nodes", "-o=json"))["items"]:
            addresses = {one["type"]: one["address"] for one in node["status"]["addresses"]}
            try:
                routes = self.run("talosctl", "--nodes", addresses["InternalIP"], "get", "routes")
            except RuntimeError as error:
                routes = f"unknown ({_last_line(error)})"
            print(f"  routes of {node['metadata']['name']}:")
            print(indent(routes.rstrip(), "    "), flush=True)


def _last_line(error: Exception) -> str:
    return str(error).strip().splitlines()[-1].strip()


def _verify(cluster: _Cluster, cloud: Client, report: Report, name: str) -> None:
    """Add a stage to the report. A failed check does not end the run, which can show more."""
    with _step(report, f"verify after {name}"):
        verified = cluster.verify()
        servers = cloud.servers.get_all(label_selector=f"cluster={NAME}")
        names = {one.id: one.name for one in servers}

        def targets() -> dict[str, str]:
            balancer = cloud.load_balancers.get_by_name(api_load_balancer_name(NAME))
            return {
                names[one.server.id]: "/".join(port.status for port in one.health_status)
                for one in balancer.targets
            }

        comes_true(lambda: set(targets().values()) == {"healthy"}, 60, interval=5)
        types = {one.name: one.server_type.name for one in servers}
        report.stages.append(
            Stage(name=name, verified=verified, server_types=types, api_targets=targets())
        )
    print(f"  checks: {verified['result']}", flush=True)


def _needed_types(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the types without which the test fails, and the variable that sets each."""
    needed = dict.fromkeys(_OTHER_TYPES, "ACCEPTANCE_OTHER_TYPE")
    if not any(key.startswith("fallbackServerTypes") for key in settings):
        for key in ("controlPlaneServerType", "workerServerType"):
            needed[settings[key]] = "ACCEPTANCE_SETTINGS"
    return needed


def _check_stock(cloud: Client, settings: Mapping[str, str]) -> None:
    """Order each type once, so that a refusal comes now and not after two billed hours."""
    location, name = settings["location"], f"trial-{NAME}"
    refused = []
    for server_type, variable in _needed_types(settings).items():
        try:
            key = cloud.ssh_keys.create(name, public_key(name, None))
            created = order(cloud, name, server_type, location, {}, [key], public=False)
            if not (created and is_delivered(created, None)):
                refused.append(f"{server_type} (set another type in {variable})")
        finally:
            made = [*cloud.servers.get_all(name=name), *cloud.ssh_keys.get_all(name=name)]
            delete_all(made, ACTION_TIMEOUT)
    if refused:
        raise RuntimeError(f"in {location}, Hetzner refused {' and '.join(refused)}")


def _live(cluster: _Cluster, cloud: Client, settings: dict[str, str], report: Report) -> None:
    step, verify = partial(_step, report), partial(_verify, cluster, cloud, report)
    rolled_out = ("kubectl", "rollout", "status", "deployment/web", "--timeout=5m")
    with step("create 3 control planes and 1 worker"):
        cluster.run("pulumi", "stack", "init", NAME, "--no-select")
        # Pass the token through stdin, because all local users can read command arguments.
        token = 'printf %s "$HCLOUD_TOKEN" | pulumi config set --secret hcloud:token'
        cluster.run("sh", "-c", token)
        cluster.up(settings, 4)
    cluster.print_routes()
    verify("creation")
    with step("find nothing to change"):
        cluster.run("pulumi", "refresh", *_YES)
        cluster.run("pulumi", "up", "--expect-no-changes", *_YES)
    with step("run 2 pods"):
        image = "--image=registry.k8s.io/pause:3.10"
        cluster.run("kubectl", "create", "deployment", "web", image, "--replicas=2")
        cluster.run(*rolled_out)
    with step("label all nodes"):
        label = {"talos.patches.all[0]": "machine: {nodeLabels: {acceptance: labelled}}"}
        cluster.up(label, 4, "acceptance=labelled")
    new = {"talosVersion": DEFAULT_TALOS_VERSION, "kubernetesVersion": DEFAULT_KUBERNETES_VERSION}
    shown = (f"Talos ({DEFAULT_TALOS_VERSION})", f" v{DEFAULT_KUBERNETES_VERSION} ")
    with step("upgrade " + ", ".join(f"{key} {settings[key]} -> {new[key]}" for key in new)):
        cluster.up(new, 4, *shown)
    verify("upgrade")
    with step("add a worker"):
        cluster.up({"workers": "2"}, 5, *shown)
    with step("lose a worker and get it back"):
        cloud.servers.get_by_name(f"{NAME}-worker-1").delete().wait_until_finished()
        cluster.up({"workers": "2"}, 5, *shown)
        cluster.run(*rolled_out)
    for name in (f"{NAME}-worker-2", f"{NAME}-cp-2"):
        with step(f"rebuild {name} with oxide replace"):
            before = cloud.servers.get_by_name(name).id
            cluster.run("bin/oxide", "replace", name, "--yes")
            if cloud.servers.get_by_name(name).id != before:
                raise RuntimeError(f"{name} has a different server")
            cluster.run("pulumi", "up", "--refresh", "--expect-no-changes", *_YES)
            cluster.run(*rolled_out)
    verify("replacement")
    for old, new_type in pairwise([settings["workerServerType"], *_OTHER_TYPES]):
        with step(f"change the workers' type {old} -> {new_type}"):
            cluster.up({"workerServerType": new_type}, 5, *shown)
            workers = cloud.servers.get_all(label_selector="pool=worker")
            if (types := {one.server_type.name for one in workers}) != {new_type}:
                raise RuntimeError(f"the workers have the types {', '.join(sorted(types))}")
            cluster.run(*rolled_out)
        verify(f"change to {new_type}")


@contextmanager
def _step(report: Report, title: str) -> Iterator[None]:
    """Print a step's title, duration and error, if any, and add the step to the report."""
    print(f"{title} ... ", end="", flush=True)
    begin, problem = time.monotonic(), ""
    try:
        yield
    except BaseException as error:
        problem = f", failed: {str(error) or 'interrupted'}"
        raise
    finally:
        took = duration(time.monotonic() - begin)
        report.steps.append((title, took, "failed" if problem else "done"))
        print(f"{took}{problem}", flush=True)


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
        for kind in (*cloud.server_types.get_all(), *cloud.load_balancer_types.get_all())
        for price in kind.prices or ()
    }
    location = settings["location"]
    control_planes, workers = settings["controlPlaneServerType"], settings["workerServerType"]
    balancer = prices["lb11", location]
    hourly = 3 * prices[control_planes, location] + 2 * prices[workers, location] + balancer
    # One worker is lost, and two servers, which cost about as much, write the images of both Talos
    # versions.
    brief = 3 * prices[workers, location] + sum(2 * prices[one, location] for one in _OTHER_TYPES)
    brief += sum(prices[one, location] for one in _needed_types(settings))
    total = 2 * hourly + brief + (3 + len(_OTHER_TYPES)) * balancer
    return (
        f"3 {control_planes}, 2 {workers} and a load balancer in {location} for about two hours, at "
        f"{hourly:.3f} per hour. With the servers and load balancers that run for minutes, the total "
        f"is {total:.2f}. These are Hetzner's list prices in your currency, with VAT and without "
        "public IP addresses and volumes"
    )


def _settings() -> dict[str, str]:
    """The settings of a new project, with older versions from which to upgrade."""
    talos, _, talos_patch = DEFAULT_TALOS_VERSION.rpartition(".")
    major, minor, patch = DEFAULT_KUBERNETES_VERSION.split(".")
    settings = {
        **first_settings({}),
        **{"controlPlanes": "3", "workers": "1", "deletionProtection": "false"},
        **{"location": "nbg1", "controlPlaneServerType": "cx33", "workerServerType": "cx33"},
        "api.loadBalancer": "private",
        "talosVersion": f"{talos}.{int(talos_patch) - 1}",
        # An older minor has had at least as many patches.
        "kubernetesVersion": f"{major}.{int(minor) - 1}.{patch}",
        **json.loads(os.environ.get("ACCEPTANCE_SETTINGS", "{}")),
    }
    for addon in yaml.safe_load((ROOT / "template" / "Pulumi.yaml").read_text())["config"]:
        # Any setting of an add-on enables it.
        if not any(key.startswith(addon) for key in settings):
            settings[addon] = "true"
    return settings


def main() -> None:
    """Return 0 if every step passed and no resources are left."""
    if missing := [tool for tool in ("pulumi", "kubectl", "talosctl") if not shutil.which(tool)]:
        sys.exit(f"{', '.join(missing)} not found on PATH; see README.md to install them")
    settings = _settings()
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
    begin, passed, report = time.monotonic(), False, Report(endpoint, settings["location"])
    with tempfile.TemporaryDirectory(prefix="oxide-", ignore_cleanup_errors=True) as folder:
        cluster = _Cluster(Path(folder))
        # The failing step has already printed its error.
        with suppress(Exception, KeyboardInterrupt):
            with _step(report, "order one server of each type"):
                _check_stock(cloud, settings)
            try:
                _live(cluster, cloud, settings, report)
            finally:
                _ignore_interrupts()
                with _step(report, "destroy"):
                    cluster.run("pulumi", "destroy", *_YES)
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
