"""Updates and checks the cluster through the command line, as a user does."""

import json
import os
import re
from collections.abc import Mapping
from textwrap import indent
from typing import Any

from hcloud import Client

from lab.instance import write_private
from oxide_components.common.facts.naming import api_load_balancer_name
from oxide_components.common.process.progress import comes_true
from oxide_components.errors import OxideError

from .report import Stage
from .settings import NAME
from .steps import Recorder
from .terminal import say
from .workspace import YES, CommandError

_NEW_ADDRESS = re.compile(r"oxide\s+replace\s+(?:--stack\s+\S+\s+)?(\S+)\s+--new-address")
_ADDRESS_CHANGES = 5
"""The most changes of an address in one update."""


class Cluster:
    def __init__(self, cloud: Client, recorder: Recorder) -> None:
        self.cloud = cloud
        self.recorder = recorder
        self.workspace = recorder.workspace
        self.run = recorder.workspace.run

    def up(self, settings: Mapping[str, str], *, refresh: bool = True) -> None:
        """Apply settings, and follow Oxide's advice for refused orders and blocked IP addresses."""
        if settings:
            self.workspace.configure(settings)
        try:
            self._update(refresh=refresh)
        except CommandError as error:
            self._change_blocked_addresses(error)
        outputs = json.loads(self.run("pulumi", "stack", "output", "--json", "--show-secrets"))
        for name in ("kubeconfig", "talosconfig"):
            write_private(self.workspace.directory / name, outputs[name])

    def check(self, nodes: int, *shown: str) -> None:
        """Check that this many nodes exist and are Ready, and that kubectl shows some text."""
        table = self.run("kubectl", "get", "nodes", "--no-headers", "-o=wide", "--show-labels")
        rows = table.splitlines()
        wanted = (" Ready ", *shown)
        if len(rows) != nodes or not all(text in row for row in rows for text in wanted):
            raise OxideError(f"expected {nodes} nodes that show {', '.join(wanted)}:\n{table}")

    def await_pods(self) -> None:
        self.run("kubectl", "rollout", "status", "deployment/web", "--timeout=5m")

    def diagnose(self, after: str) -> None:
        with self.recorder.step(f"diagnose after {after}", ends_run=False, diagnose=False):
            self.run("bin/oxide", "diagnose")

    def verify(self, after: str) -> None:
        """Add a stage to the report. A failed check does not end the run, which can show more."""
        self.diagnose(after)
        with self.recorder.step(f"verify after {after}", ends_run=False):
            verified = self._verification()
            comes_true(lambda: set(self._api_targets().values()) == {"healthy"}, 60, interval=5)
            types = {
                server.name: server.server_type.name for server in self.cloud.servers.get_all()
            }
            targets = self._api_targets()
            stage = Stage(name=after, verified=verified, server_types=types, api_targets=targets)
            self.recorder.report.stages.append(stage)
            if not stage.has_passed:
                raise OxideError(f"checks: {verified['result']}; API load balancer: {targets}")

    def private_addresses(self, prefix: str = NAME) -> dict[str, str]:
        """Return the IP address of each node whose name has this prefix."""
        servers = self.cloud.servers.get_all()
        nodes = [server for server in servers if server.name.startswith(prefix)]
        return {node.name: node.private_net[0].ip for node in nodes if node.private_net}

    def print_routes(self) -> None:
        """Print each node's routes, which come from Hetzner's DHCP."""
        for name, address in self.private_addresses().items():
            try:
                routes = self.run("talosctl", "--nodes", address, "get", "routes")
            except CommandError as error:
                routes = f"unknown ({str(error).strip().splitlines()[-1]})"
            say(f"\n  routes of {name}:\n{indent(routes.rstrip(), '    ')}")

    def _update(self, *, refresh: bool) -> None:
        command = ("pulumi", "up", f"--refresh={str(refresh).lower()}", *YES)
        try:
            output = self.run(*command)
        except CommandError as error:
            if "resource_unavailable" not in str(error):
                raise
            self.recorder.note(
                "Hetzner refused a server with `resource_unavailable`. As Oxide advises, the run "
                "repeats the update once."
            )
            output = self.run(*command)
        self.recorder.record_warnings(output)

    def _change_blocked_addresses(self, error: CommandError) -> None:
        """Finish the update, or raise the first error that has another cause."""
        for _ in range(_ADDRESS_CHANGES):
            node = self._blocked_node(str(error))
            if node is None:
                break
            self.recorder.note(
                f"registry.k8s.io blocks the IP address of {node}. As Oxide advises, the run uses "
                f"`oxide replace {node} --new-address`."
            )
            try:
                self.run("bin/oxide", "replace", node, "--new-address", "--yes")
                self._update(refresh=True)
            except CommandError as next_error:
                error = next_error
            else:
                return
        raise error

    def _blocked_node(self, output: str) -> str | None:
        if not _NEW_ADDRESS.search(output):
            # An update that waits for pods fails without this advice, and refers to the diagnosis.
            try:
                self.run("bin/oxide", "diagnose")
            except CommandError as diagnosis:
                output = diagnosis.stdout
        if not re.search(r"registry\.k8s\.io (also )?blocks", output):
            return None
        # Control planes sort first, and a worker's address cannot change before they run.
        return min(_NEW_ADDRESS.findall(output), default=None)

    def _verification(self) -> dict[str, Any]:
        """Return the report of `oxide verify --billed`, also if checks have failed."""
        skip = [f"--skip={names}"] if (names := os.environ.get("ACCEPTANCE_SKIP")) else []
        try:
            output = self.run("bin/oxide", "verify", "--billed", "--json", *skip)
        except CommandError as error:
            if not error.stdout:
                raise
            output = error.stdout
        return dict(json.loads(output))

    def _api_targets(self) -> dict[str, str]:
        names = {server.id: server.name for server in self.cloud.servers.get_all()}
        balancer = self.cloud.load_balancers.get_by_name(api_load_balancer_name(NAME))
        return {
            names[target.server.id]: "/".join(port.status for port in target.health_status)
            for target in balancer.targets
        }
