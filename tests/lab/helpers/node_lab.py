"""A separate lab-node daemon and a cluster on it, driven with the real talosctl and kubectl."""

import contextlib
import json
import signal
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from lab import paths, settings
from oxide_components.common.facts.versions import (
    DEFAULT_CILIUM_VERSION,
    DEFAULT_KUBERNETES_VERSION,
)
from tests.lab.helpers.node_events import Event, parse
from tests.support import ROOT

BIN = ROOT / ".lab" / "bin"
KUBERNETES = ROOT / ".lab" / "kubernetes"
KUBERNETES_VERSION = DEFAULT_KUBERNETES_VERSION
OLDER_KUBERNETES_VERSION = "1.35.4"
ENDPOINT = "api.demo.internal"
NETWORK = "10.0.0.0/21"


STEP_TIMEOUT = 180.0
"""
Timeout of any step in seconds, sized for a busy machine. Only Cilium's startup on real nodes has
its own.
"""


def eventually[T](
    expectation: str, probe: Callable[[], T | None], seconds: float = STEP_TIMEOUT
) -> T:
    """Wait until `probe` returns a true value. It is retried if it raises."""
    deadline = time.monotonic() + seconds
    last: object = None
    while time.monotonic() < deadline:
        try:
            last = probe()
            if last:
                return last
        except (AssertionError, CommandFailed, OSError, LookupError, ValueError) as error:
            last = error
        time.sleep(0.5)
    raise AssertionError(f"not within {seconds:.0f} s: {expectation}; last: {last}")


class CommandFailed(Exception):
    """A command failed. The message is its output."""


def run(*command: str, stdin: str | None = None) -> str:
    process = subprocess.run(command, capture_output=True, text=True, input=stdin, timeout=300)
    if process.returncode:
        raise CommandFailed(process.stderr)
    # talosctl writes query results to stdout and status messages to stderr.
    return process.stdout or process.stderr


class NodeLab:
    """
    A lab-node daemon with its own range of loopback addresses.

    Args:
        directory: Keeps its state.
        is_real: Whether the nodes are real ones.
    """

    def __init__(self, directory: Path, *, is_real: bool = False) -> None:
        self.directory = directory
        self.is_real = is_real
        self.settings = settings.load(directory / "lab.json", spread=True)
        self.octet, self.port = self.settings.octet, self.settings.node_port
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        command = [
            str(BIN / "lab-node"),
            f"--state-dir={self.directory / 'nodes'}",
            f"--listen=127.0.0.1:{self.port}",
            f"--internal-prefix={self.settings.internal_prefix}",
            f"--bin-dir={BIN}",
            f"--kubernetes-dir={KUBERNETES}",
            f"--claim={self.settings.claim}",
            "--boot-seconds=0.3",
            *([f"--talos={paths.REAL_NODES}"] if self.is_real else []),
        ]
        with (self.directory / "lab-node.log").open("ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        eventually("lab-node answers", lambda: self.call("GET", "/_lab/health"))

    def stop(self, stop_signal: signal.Signals = signal.SIGTERM) -> None:
        assert self.process
        self.process.send_signal(stop_signal)
        self.process.wait(timeout=30)

    def call(self, method: str, path: str, body: object = None) -> Any:
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.port}{path}",
            method=method,
            data=None if body is None else json.dumps(body).encode(),
        )
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.load(response)

    def public(self, server: int) -> str:
        return f"127.{self.octet}.1.{server - 1000}"

    def put(self, server: int, name: str, private: str, user_data: str, **changes: object) -> None:
        self.call(
            "PUT",
            f"/servers/{server}",
            {
                "id": server,
                "name": name,
                "user_data": user_data,
                "image": {"os": "talos", "talos_version": "v1.14.8"},
                "architecture": "x86",
                "server_type": {"name": "cx33", "cores": 4, "memory_gb": 8, "disk_gb": 80},
                "location": "nbg1",
                "public_ipv4": self.public(server),
                "public_ipv6": None,
                "private": [
                    {
                        "network_id": 1,
                        "network_cidr": NETWORK,
                        "ip": private,
                        "mac": "86:00:00:00:00:01",
                    }
                ],
                "firewall": None,
                "power": "on",
                "labels": {},
            }
            | changes,
        )

    def status(self, server: int) -> dict[str, Any]:
        return dict(self.call("GET", f"/servers/{server}"))

    def events(self, after: int = 0) -> list[Event]:
        """The events of all servers, oldest first."""
        return parse(self.call("GET", f"/events?after={after}"))

    def commands(self) -> list[str]:
        """Command lines of everything that runs from this lab's state directory."""
        command_lines = []
        for pid in self.children():
            with contextlib.suppress(OSError):
                text = Path(f"/proc/{pid}/cmdline").read_text()
                command_lines.append(text.replace("\0", " "))
        return command_lines

    def children(self) -> list[int]:
        """Process ids of everything that runs from this lab's state directory."""
        pids = []
        for entry in Path("/proc").iterdir():
            if not entry.name.isdigit():
                continue
            with contextlib.suppress(OSError):
                arguments = (entry / "cmdline").read_bytes()
                if str(self.directory).encode() in arguments and b"lab-node\0" not in arguments:
                    pids.append(int(entry.name))
        return pids


class Cluster:
    """
    Configs of one cluster made by talosctl, and clients to it.

    Args:
        directory: Keeps the files.
        endpoint: Public address of its first control plane.
    """

    def __init__(self, directory: Path, endpoint: str) -> None:
        self.directory = directory
        self.endpoint = endpoint
        self.control_planes = ["10.0.0.11", "10.0.0.12", "10.0.0.13"]
        self.talosconfig = directory / "talosconfig"
        self.kubeconfig = directory / "kubeconfig"
        self.secrets = directory / "secrets.yaml"
        self._talosctl("gen", "secrets", "-o", str(self.secrets), "--talos-version", "v1.13")
        self.base = self.generate(self.secrets)

    @staticmethod
    def binary(name: str) -> Path:
        return BIN / name

    def _talosctl(self, *arguments: str) -> str:
        return run(str(BIN / "talosctl"), *arguments)

    def generate(self, secrets: Path) -> Path:
        out = self.directory / f"config-{secrets.stem}"
        self._talosctl(
            *("gen", "config", "demo", f"https://{ENDPOINT}:6443"),
            *("--with-secrets", str(secrets), "--output", str(out), "--force"),
            *("--talos-version", "v1.13", "--kubernetes-version", KUBERNETES_VERSION),
        )
        config = yaml.safe_load((out / "talosconfig").read_text())
        config["contexts"]["demo"]["endpoints"] = [self.endpoint]
        if secrets == self.secrets:
            self.talosconfig.write_text(yaml.safe_dump(config))
        return out

    def config(
        self, role: str, name: str, *patches: dict[str, Any], base: Path | None = None
    ) -> str:
        common: list[dict[str, Any]] = [
            {
                "cluster": {
                    "network": {
                        "cni": {"name": "none"},
                        "podSubnets": ["10.0.16.0/20"],
                        "serviceSubnets": ["10.0.8.0/21"],
                    },
                    "proxy": {"disabled": True},
                }
                if role == "controlplane"
                else {
                    "network": {"podSubnets": ["10.0.16.0/20"], "serviceSubnets": ["10.0.8.0/21"]}
                },
                "machine": {"kubelet": {"nodeIP": {"validSubnets": ["10.0.0.0/22"]}}},
            },
            {"apiVersion": "v1alpha1", "kind": "HostnameConfig", "auto": "off", "hostname": name},
        ]
        if role == "controlplane":
            common[0]["cluster"]["etcd"] = {"advertisedSubnets": ["10.0.0.0/24"]}
        common += [
            {
                "apiVersion": "v1alpha1",
                "kind": "StaticHostConfig",
                "name": ip,
                "hostnames": [ENDPOINT],
            }
            for ip in self.control_planes
        ]
        source = (base or self.base) / f"{role}.yaml"
        arguments = ["machineconfig", "patch", str(source)]
        for index, patch in enumerate([*common, *patches]):
            file = self.directory / f"patch-{name}-{index}.yaml"
            file.write_text(yaml.safe_dump(patch))
            arguments += ["--patch", f"@{file}"]
        return self._talosctl(*arguments)

    def talosctl(self, node: str, *arguments: str) -> str:
        return self._talosctl("--talosconfig", str(self.talosconfig), "-n", node, *arguments)

    def get(self, node: str, resource: str) -> list[dict[str, Any]]:
        decoder = json.JSONDecoder()
        text = self.talosctl(node, "get", resource, "-o", "json")
        resources = []
        while text := text.lstrip():
            value, end = decoder.raw_decode(text)
            resources.append(value)
            text = text[end:]
        return resources

    def apply(self, node: str, text: str, *options: str) -> str:
        """Run `talosctl apply-config` with this text, and return its output."""
        file = self.directory / f"apply-{node}.yaml"
        file.write_text(text)
        return self.talosctl(node, "apply-config", "-f", str(file), *options)

    def live_config(self, node: str, version: str = "v1alpha1") -> list[dict[str, Any]]:
        """Documents of a node's active config, or of the `persistent` one."""
        shown = yaml.safe_load(self.talosctl(node, "get", "mc", version, "-o", "yaml"))
        return list(yaml.safe_load_all(shown["spec"]))

    def boot_id(self, node: str) -> str:
        return self.talosctl(node, "read", "/proc/sys/kernel/random/boot_id").strip()

    def fetch_kubeconfig(self) -> None:
        self.talosctl("10.0.0.11", "kubeconfig", str(self.kubeconfig), "--force", "--merge=false")
        config = yaml.safe_load(self.kubeconfig.read_text())
        assert config["clusters"][0]["cluster"]["server"] == f"https://{ENDPOINT}:6443"
        config["clusters"][0]["cluster"]["server"] = f"https://{self.endpoint}:6443"
        self.kubeconfig.write_text(yaml.safe_dump(config))

    def kubectl(self, *arguments: str, stdin: str | None = None) -> str:
        return run(str(BIN / "kubectl"), f"--kubeconfig={self.kubeconfig}", *arguments, stdin=stdin)

    def nodes(self) -> dict[str, dict[str, Any]]:
        items = json.loads(self.kubectl("get", "nodes", "-o", "json"))["items"]
        return {item["metadata"]["name"]: item for item in items}

    def ready(self) -> dict[str, bool]:
        return {
            name: any(
                c["type"] == "Ready" and c["status"] == "True" for c in node["status"]["conditions"]
            )
            for name, node in self.nodes().items()
        }


NETWORK_PLUGIN = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cilium, namespace: kube-system, labels: {k8s-app: cilium}}
spec:
  selector: {matchLabels: {k8s-app: cilium}}
  template:
    metadata: {labels: {k8s-app: cilium}}
    spec:
      hostNetwork: true
      tolerations: [{operator: Exists}]
      containers:
        - name: cilium-agent
          image: quay.io/cilium/cilium:v@VERSION@
          # Emulated nodes only look at the name. Real ones want a network of whatever kind.
          command: [sh, -c, 'echo "$NETWORK" > /to/lab.conflist && sleep infinity']
          env:
            - name: NETWORK
              value: '{"cniVersion": "1.0.0", "name": "lab", "plugins": [{"type": "loopback"}]}'
          volumeMounts: [{name: to, mountPath: /to}]
      volumes: [{name: to, hostPath: {path: /etc/cni/net.d}}]
""".replace("@VERSION@", DEFAULT_CILIUM_VERSION)


def refusal(call: Callable[[], object]) -> str:
    """The error text of a call that must fail."""
    with pytest.raises(CommandFailed) as failure:
        call()
    return str(failure.value)
