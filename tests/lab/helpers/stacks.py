"""Drives a Pulumi stack in a lab through the command line, as a user does."""

import json
import os
import re
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import IO, Any

from hcloud import Client

from lab import orphans
from lab.instance import Lab
from lab.program import copy_program
from tests.support.fakes.servers import vault

_SUMMARY = re.compile(
    r"^\s+[+~\-> ]*(\d+) (created|updated|deleted|replaced|unchanged)\b", re.MULTILINE
)

HEALTHY = "No problems found."
"""The output of `oxide diagnose` for a healthy cluster."""

TRACEBACK = "Traceback (most recent call last)"

WAIT_FOR_CLUSTER = re.compile(r"does not answer|unreachable|timed out|waiting for .*(API|etcd)")
"""What Oxide and the Kubernetes provider print if they have asked a silent cluster."""

PREVIOUS_TALOS = "v1.14.9"
"""A release of the minor version before the default. Talos 1.13 upgrades only to that minor."""

PREVIOUS_IMAGE = f"os=talos,version={PREVIOUS_TALOS}"
"""The lab's snapshot for clusters of older versions, and for released wheels."""

SERVER = "hcloud:index/server:Server"
NODE = "oxide:index:Node"


def findings_in(diagnosis: str) -> list[dict[str, str]]:
    """Parse `oxide diagnose --json`, without the ends of support, which come with the date."""
    return [finding for finding in json.loads(diagnosis) if finding["subject"] != "support"]


class Run:
    """The exit code and output of one pulumi command."""

    def __init__(self, code: int, text: str) -> None:
        self.code = code
        self.text = text

    @property
    def changes(self) -> dict[str, int]:
        """Operations by kind, as the summary counts them; unchanged resources left out."""
        counts = {kind: int(count) for count, kind in _SUMMARY.findall(self.text)}
        counts.pop("unchanged", None)
        return counts


class Stack:
    """
    One stack.

    Args:
        lab: The lab that it runs in.
        project: Directory of the project.
        name: Name of the stack.
    """

    def __init__(self, lab: Lab, project: Path, name: str) -> None:
        self.lab = lab
        self.project = project
        self.name = name
        self.log = ""
        """Everything that all commands of this stack have printed."""

    def create(self, settings: Mapping[str, object]) -> None:
        """Create the stack with these settings and the lab's Hetzner API."""
        # Use Vault: with a passphrase, every command would spend a second deriving the key.
        self.ok("stack", "init", "--secrets-provider", vault.KEY, self.name)
        self.configure(settings)

    def configure(self, settings: Mapping[str, object]) -> None:
        """Configure an existing stack with these settings and the lab's Hetzner API."""
        token = ("--secret", f"hcloud:token={self.lab.token}")
        self.set_all({"hcloud:endpoint": self.lab.endpoint, **settings}, *token)

    def set_all(self, settings: Mapping[str, object], *options: str) -> None:
        """One command for many settings: each run of Pulumi costs half a second."""
        self.ok(
            *("config", "set-all", "--path", *options),
            # Keyword arguments cannot contain dots, so `__` stands for one.
            *(f"--plaintext={k.replace('__', '.')}={_text(v)}" for k, v in settings.items()),
        )

    def set(self, key: str, value: object) -> None:
        """`pulumi config set`; structures go in as JSON, and paths work."""
        self.ok("config", "set", *_path(key), "--", key, _text(value))

    def unset(self, key: str) -> None:
        """`pulumi config rm`."""
        self.ok("config", "rm", *_path(key), key)

    def run(self, *arguments: str, timeout: float | None = None) -> Run:
        """Run a pulumi command and capture its output."""
        return self._run_logged(
            ["pulumi", "--non-interactive", "--color=never", *arguments], timeout
        )

    @property
    def _run_timeout(self) -> float:
        # A run that restarts three real control planes may take a quarter of an hour.
        return 1800 if self.lab.has_real_nodes else 900

    def _run_logged(self, command: Sequence[str], timeout: float | None = None) -> Run:
        process = subprocess.run(
            command,
            cwd=self.project,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout or self._run_timeout,
            check=False,
        )
        self.log += process.stdout
        return Run(process.returncode, process.stdout)

    def ok(self, *arguments: str) -> Run:
        """Run a command that must succeed."""
        run = self.run(*arguments)
        assert run.code == 0, f"pulumi {' '.join(arguments[:2])}:\n{run.text}"
        return run

    def up(self) -> Run:
        """`pulumi up` that must succeed."""
        return self.ok("up", "--yes", "--skip-preview")

    def destroy(self) -> Run:
        """`pulumi destroy` that must succeed."""
        return self.ok("destroy", "--yes", "--skip-preview")

    def planned(self) -> Counter[tuple[str, str]]:
        """Operation and resource type of every step of a preview, unchanged ones left out."""
        run = self.ok("preview", "--json")
        plan = json.loads(run.text[run.text.index("{") :])
        return Counter(
            (step["op"], step["urn"].split("::")[2].rsplit("$", 1)[-1])
            for step in plan["steps"]
            if step["op"] != "same"
        )

    def start(
        self, *arguments: str, output: int | IO[str] = subprocess.PIPE
    ) -> subprocess.Popen[str]:
        """
        Start a command in a process group of its own, to be interrupted; it writes to `output`.
        """
        command = ["pulumi", "--non-interactive", "--color=never", *arguments]
        return self.spawn(command, output)

    def spawn(
        self, command: Sequence[str], output: int | IO[str] = subprocess.PIPE
    ) -> subprocess.Popen[str]:
        """Like `start`, for any command."""
        return subprocess.Popen(
            command,
            cwd=self.project,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def outputs(self) -> dict[str, Any]:
        """All outputs in plain text. Not kept in the log."""
        shown = self._run_unlogged("stack", "output", "--json", "--show-secrets")
        outputs: dict[str, Any] = json.loads(shown)
        return outputs

    def state(self, *, plain: bool = False) -> str:
        """The exported state, encrypted or in plain text. Not kept in the log."""
        return self._run_unlogged("stack", "export", *(["--show-secrets"] if plain else []))

    def resources(self) -> list[dict[str, Any]]:
        """Resources in the state, read from its file because an export takes half a second."""
        file = self.lab.state_of(self.project, self.name)
        latest = json.loads(file.read_text())["checkpoint"].get("latest") or {}
        resources: list[dict[str, Any]] = latest.get("resources", [])
        return resources

    def server_urn(self, name: str) -> str:
        """URN of the server of that name."""
        (urn,) = (
            resource["urn"]
            for resource in self.resources()
            if resource["type"] == SERVER and resource["outputs"]["name"] == name
        )
        return str(urn)

    def resource_of(self, node: str) -> str:
        """Name that a node's resources have in the program."""
        return f"cluster-{node.removeprefix(f'{self.name}-')}"

    def kubectl(self, *arguments: str) -> str:
        """Run kubectl with the stack's kubeconfig."""
        return self._tool("kubectl", "KUBECONFIG", "kubeconfig", *arguments)

    def helm(self, *arguments: str) -> str:
        """Run helm with the stack's kubeconfig."""
        return self._tool("helm", "KUBECONFIG", "kubeconfig", *arguments)

    def talosctl(self, *arguments: str) -> str:
        """Run talosctl with the stack's talosconfig."""
        return self._tool("talosctl", "TALOSCONFIG", "talosconfig", *arguments)

    def nodes(self) -> dict[str, dict[str, Any]]:
        """Node objects by name."""
        items = json.loads(self.kubectl("get", "nodes", "-o", "json"))["items"]
        return {item["metadata"]["name"]: item for item in items}

    def ready_nodes(self) -> list[str]:
        """Names of Ready nodes, sorted."""
        return sorted(
            name
            for name, node in self.nodes().items()
            if any(
                c["type"] == "Ready" and c["status"] == "True" for c in node["status"]["conditions"]
            )
        )

    def members(self, via: str = "10.0.0.11") -> list[str]:
        """
        Names of etcd's voting members, sorted.

        Args:
            via: Private IP address of the control plane to query.
        """
        head, *rows = self.talosctl("-n", via, "etcd", "members").splitlines()
        name = slice(head.index("HOSTNAME"), head.index("PEER URLS"))
        return sorted(row[name].strip() for row in rows if row.split()[-1] == "false")

    def consistent_nodes(self) -> list[str]:
        """
        Assert that Hetzner, etcd, Kubernetes and the state list the same nodes. Return their names.
        """
        labelled = self.cloud.servers.get_all(label_selector=f"cluster={self.name}")
        servers = sorted(server.name for server in labelled)
        control_planes = [s.name for s in labelled if s.labels["role"] == "control-plane"]
        resources = self.resources()
        assert _named(resources, SERVER, "name") == servers
        assert _named(resources, NODE, "node_name") == servers
        nodes = self.nodes()
        assert sorted(nodes) == servers
        assert self.ready_nodes() == servers
        assert [n for n in servers if nodes[n]["spec"].get("unschedulable")] == []
        assert self.members() == sorted(control_planes)
        return servers

    def apply(self, *objects: Mapping[str, object]) -> None:
        """`kubectl apply` of these objects."""
        file = self.project / "objects.json"
        file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": list(objects)}))
        self.kubectl("apply", "-f", str(file))

    def recover(self) -> Run:
        """The recovery command, as after a killed engine."""
        command = [sys.executable, "-m", "oxide_components.commands", "recover", "--yes"]
        return self._run_logged(command)

    def diagnose(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.oxide("diagnose", *arguments)

    def assert_healthy(self, *arguments: str) -> str:
        """Assert that `oxide diagnose` finds no problem, and return its output."""
        process = self.diagnose(*arguments)
        assert process.returncode == 0, process.stdout + process.stderr
        return process.stdout

    def reported_releases(self) -> list[str]:
        """Return the Helm releases that `oxide diagnose` reports."""
        text = self.diagnose().stdout
        (checked,) = re.findall(r"(?m)^Checked: ([^.]*)", text)
        assert "Cilium and add-ons" in " ".join(checked.split()), text
        # The finding about an unfinished update would replace those about releases.
        assert not re.search(r"(?m)^(last update|cluster):", text), text
        return re.findall(r"(?m)^Helm release [\w-]+", text)

    def oxide(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run `oxide`. Its output is not kept in the log."""
        return subprocess.run(
            ["bin/oxide", *arguments],
            cwd=self.project,
            env=self.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=self._run_timeout,
            check=False,
        )

    def helpers_left(self, within: float) -> list[str]:
        """
        The orphaned helper processes that remain after `within` seconds. Returns early if there are
        none.
        """
        deadline = time.monotonic() + within
        while (left := orphans.find(self.lab.home)) and time.monotonic() < deadline:
            time.sleep(0.2)
        return [" ".join(process.command) for process in left]

    def own_helpers_left(self, within: float, *, killed: bool = False) -> list[str]:
        """
        Like `helpers_left`, without the official plugins. They may linger for minutes until
        `recover`. If the engine was `killed`, so may the language host and its program.
        """
        official = re.compile("/pulumi-(resource|language)-" if killed else "/pulumi-resource-")
        deadline = time.monotonic() + within
        while left := [command for command in self.helpers_left(0) if not official.search(command)]:
            if time.monotonic() >= deadline:
                break
            time.sleep(0.2)
        return left

    @cached_property
    def cloud(self) -> Client:
        """Hetzner's official client on the lab. Each client keeps a connection open."""
        return Client(token=self.lab.token, api_endpoint=self.lab.endpoint)

    def cloud_objects(self) -> dict[str, list[str]]:
        """Names of this cluster's objects at Hetzner, by kind; kinds without any left out."""
        cloud = self.cloud
        selector = f"cluster={self.name}"
        kinds: dict[str, Any] = {
            "servers": cloud.servers,
            "networks": cloud.networks,
            "firewalls": cloud.firewalls,
            "primary IPs": cloud.primary_ips,
            "placement groups": cloud.placement_groups,
            "load balancers": cloud.load_balancers,
        }
        names_by_kind = {
            kind: sorted(resource.name for resource in listing.get_all(label_selector=selector))
            for kind, listing in kinds.items()
        }
        return {kind: names for kind, names in names_by_kind.items() if names}

    def discard(self) -> None:
        """Delete the servers to free the CPU. The rest is cleaned up after the test file."""
        for server in self.cloud.servers.get_all(label_selector=f"cluster={self.name}"):
            server.delete()

    @property
    def env(self) -> dict[str, str]:
        """Environment of all commands."""
        return self.lab.env()

    def _run_unlogged(self, *arguments: str) -> str:
        return subprocess.run(
            ["pulumi", "--non-interactive", *arguments],
            cwd=self.project,
            env=self.env,
            capture_output=True,
            text=True,
            check=True,
        ).stdout

    def _tool(self, tool: str, variable: str, output: str, *arguments: str) -> str:
        file = self.project / f"{output}.secret"
        if not file.exists():
            descriptor = os.open(file, os.O_WRONLY | os.O_CREAT, 0o600)
            with os.fdopen(descriptor, "w") as stream:
                stream.write(self.outputs()[output])
        process = subprocess.run(
            [tool, *arguments],
            env={**self.env, variable: str(file)},
            capture_output=True,
            text=True,
            check=False,
            timeout=600,
        )
        assert process.returncode == 0, f"{tool} {' '.join(arguments)}: {process.stderr}"
        return process.stdout


def _text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def _path(key: str) -> list[str]:
    """The `--path` flag, if the key is a path."""
    return ["--path"] if "[" in key or "." in key else []


def _named(resources: list[dict[str, Any]], kind: str, key: str) -> list[str]:
    return sorted(r["outputs"][key] for r in resources if r["type"] == kind)


def ready_rows(text: str) -> int:
    """Count the Ready rows of `kubectl get nodes` in text that also has Pulumi's progress."""
    return len(re.findall(r"^\S+ +Ready ", text, re.MULTILINE))


def shell_environment(lab: Lab, project: Path) -> dict[str, str]:
    home = project.parent
    saved = {file.name.upper(): str(file) for file in (home / ".oxide").rglob("*config")}
    return {**lab.env(), "HOME": str(home), "PULUMI_SKIP_CONFIRMATIONS": "true", **saved}


def run_shell(
    lab: Lab, project: Path, script: str, answer: str = ""
) -> subprocess.CompletedProcess[str]:
    """
    Run a shell script in the project directory, with the credentials that earlier scripts saved.
    """
    return subprocess.run(
        ["timeout", "600", "bash", "-e", "-o", "pipefail", "-c", script],
        cwd=project,
        env=shell_environment(lab, project),
        input=answer,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )


def make_stack(lab: Lab, project: Path, name: str, **settings: object) -> Stack:
    """
    Create a stack of the Oxide program in its own project directory, without deploying it.

    Args:
        lab: The lab that it runs in.
        project: An empty directory.
        name: Name of stack and cluster.
        settings: Overrides for the minimal lab stack.
    """
    copy_program(project)
    is_older = str(settings.get("talosVersion")).startswith(("v1.13.", "v1.14."))
    stack = Stack(lab, project, name)
    stack.create(
        {
            "clusterName": name,
            "adminCidrs[0]": "127.0.0.0/8",
            "deletionProtection": "false",
            "cilium.chart": "./lab/charts/cilium",
            # Use the lab's prebuilt snapshots. test_images.py tests the ones that Oxide builds.
            "talos.image": PREVIOUS_IMAGE if is_older else "os=talos",
            **settings,
        }
    )
    return stack
