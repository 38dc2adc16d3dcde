"""A healthy cluster for the command `oxide`: Hetzner's emulator, stored objects and two scripts."""

import json
import time
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from shlex import quote
from typing import Any

import pytest
from hcloud.locations import Location
from hcloud.server_types import ServerType

from lab.hetzner.testing import TOKEN, send_request
from oxide_components.clients.hetzner.api import SERVER
from oxide_components.cluster.machine_config.secret_drift import secrets_patch
from oxide_components.commands.__main__ import main
from oxide_components.commands.survey import cluster
from oxide_components.common.facts import naming, versions
from oxide_components.engine.shared_credentials import CREDENTIALS
from tests.support.certificates import kubeconfig, talosconfig
from tests.support.fakes.kubernetes.stored_objects import StoredObjects
from tests.support.fakes.nodes.scripted_talosctl import HANG, failure, output, write_talosctl
from tests.support.hetzner_steps import client, talos
from tests.support.recording import FACTS

TALOS = "v1.14.8"
KUBERNETES = "1.36.8"
NOT_READY = [{"type": "Ready", "status": "Unknown", "message": "no status"}]
NAMES = ["demo-cp-1", "demo-cp-2", "demo-cp-3", "demo-worker-1", "demo-worker-2"]
SECRETS: Any = FACTS["machine_secrets"]
PROVIDER = "urn:pulumi:s::p::oxide:index:Cluster$pulumi:providers:kubernetes::demo-kubernetes::1"

_CILIUM = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cilium}
spec: {template: {spec: {containers: [{image: "quay.io/cilium/cilium:v1.20.5@sha256:1"}]}}}
"""

_PULUMI = """#!/bin/sh
cd "$(dirname "$0")"
case "$*" in
    *export*) cat state.json ;;
    *preview*) cat preview.json ;;
    *whoami*) cat whoami.json ;;
    *config*) cat config.json ;;
    *) exit 1 ;;
esac
"""

_API_SERVER = "kube-system/kube-apiserver-demo:kube-apiserver:51c7 image 7 CONTAINER_RUNNING"


class SurveyedCluster:
    """Tests change its parts, then run a command."""

    def __init__(
        self,
        root: str,
        folder: Path,
        monkeypatch: pytest.MonkeyPatch,
        capsys: pytest.CaptureFixture[str],
    ) -> None:
        self._root = root
        self._folder = folder
        self._capsys = capsys
        self.cloud = client(root)
        self.kubernetes = StoredObjects(monkeypatch)
        self._stored_read = self.kubernetes._read
        monkeypatch.setattr(self.kubernetes, "_read", self._read_after_reports)
        self._image = talos(self.cloud)
        self.own_address: str | None = None
        """The IP address of this machine, if the firewall does not allow it."""
        self.backend = "s3://state"
        self.config: dict[str, Any] = {}
        self.preview: dict[str, Any] = {}
        self.resources: list[dict[str, Any]] = []
        self.pending: list[dict[str, Any]] = []
        self.talos: dict[str, dict[str, Any]] = {}
        self.outputs: dict[str, Any] = {"nodes": [], "adminCidrs": ["203.0.113.7/32"]}
        versions = {"talos_version": TALOS, "kubernetes_version": KUBERNETES}
        self.identity = self.record(
            "ClusterIdentity", "identity", cilium_version="1.20.5", **versions
        )
        self.roster = self.record("Roster", "roster", nodes=[])
        self.record("ReleaseDrift", "drift")
        self.record("kubernetes:helm.sh/v3:Release", "cilium")["name"] = "cilium"
        self.kubernetes.install("cilium", _CILIUM)
        for name in NAMES:
            self.add_node(name)
        self.hosts = [node["publicAddress"] for node in self.outputs["nodes"][:3]]
        self.outputs["join"] = {"machine_secrets": SECRETS, "images": {"x86": self._image.id}}
        self.outputs |= {
            "kubeconfig": kubeconfig(300, *self.hosts),
            "talosconfig": talosconfig(300),
        }
        self.record("ApiGate", "api", **{key: self.outputs[key] for key in CREDENTIALS})
        (folder / "pulumi").write_text(_PULUMI)
        (folder / "pulumi").chmod(0o755)
        (folder / "calls").touch()
        (folder / "reboots").touch()
        self._write_talosctl()
        monkeypatch.setenv("PATH", str(folder), prepend=":")
        monkeypatch.setenv("HCLOUD_TOKEN", TOKEN)
        monkeypatch.setenv("HCLOUD_ENDPOINT", f"{root}/v1")
        monkeypatch.setenv("COLUMNS", "120")
        monkeypatch.setattr(cluster, "stranger_address", lambda _: self.own_address)

    def record(self, kind: str, name: str, **values: Any) -> dict[str, Any]:
        """Add a resource to the state. Return its properties, which are inputs and outputs."""
        kind = kind if ":" in kind else f"oxide:index:{kind}"
        urn = f"urn:pulumi:s::p::oxide:index:Cluster${kind}::{name}"
        values = {"cluster_name": "demo", **values}
        self.resources.append({"urn": urn, "type": kind, "inputs": values, "outputs": values})
        if kind.startswith("kubernetes:"):
            self.resources[-1]["provider"] = PROVIDER
        return values

    def add_server(self, name: str, server_type: str = "cx33", **labels: str) -> Any:
        _, pool, index = name.split("-")
        labels |= naming.labels("demo", pool=pool, index=int(index))
        options = {"location": Location("nbg1"), "labels": labels}
        return self.cloud.servers.create(
            name, ServerType(server_type), self._image, **options
        ).server

    def add_node(self, name: str, server_type: str = "cx33", **wanted: Any) -> None:
        server = self.add_server(name, server_type)
        address = f"10.0.0.{11 + len(self.talos)}"
        pool = server.labels["pool"]
        membership = {"role": "control-plane" if pool == "cp" else "worker", "pool": pool}
        config = secrets_patch(SECRETS, membership["role"])
        self.record(SERVER, name, labels=server.labels)["name"] = name
        self.resources[-1]["id"] = str(server.id)
        self.roster["nodes"].append({"name": name, **membership})
        wanted = {"server_type": "cx33", "machine_configuration": config, **membership, **wanted}
        wanted |= {"private_address": address, "public_address": server.public_net.ipv4.ip}
        self.record("Node", name, node_name=name, server_id=str(server.id), **wanted)
        addresses = {"privateAddress": address, "publicAddress": server.public_net.ipv4.ip}
        self.outputs["nodes"].append({"name": name, **membership, **addresses})
        self.talos[address] = {"name": name, "version": TALOS, "config": config}
        self._register(name)

    def resource(self, kind: str, name: str) -> dict[str, Any]:
        return next(
            resource for resource in self.resources if resource["urn"].endswith(f":{kind}::{name}")
        )

    def machine(self, name: str) -> dict[str, Any]:
        """The responses of the node's Talos API."""
        return next(machine for machine in self.talos.values() if machine["name"] == name)

    def node(self, name: str) -> dict[str, Any]:
        return self.kubernetes.objects[f"/api/v1/nodes/{name}"]

    def close_firewall(self, how: str = "refuses") -> None:
        self.kubernetes.unreachable |= {f"https://{host}:6443" for host in self.hosts}
        for machine in self.talos.values():
            machine[how] = True

    def record_restore(self, ago: timedelta = timedelta(0)) -> int:
        """Label a control plane as a restore does. Return the label's number."""
        label = f"{datetime.now(UTC) - ago:%Y%m%d%H%M%S}"
        server = self.cloud.servers.get_by_name("demo-cp-1")
        server.update(labels={**server.labels, naming.LABEL_RESTORE: label})
        return int(label)

    def boot(self, *names: str, ago: timedelta = timedelta(0)) -> None:
        """Otherwise a node has booted in 1970."""
        for name in names:
            (self._folder / f"{name}.boot").write_text(f"{int(time.time() - ago.total_seconds())}")

    def fault(self, **fields: Any) -> None:
        assert send_request("POST", f"{self._root}/_lab/faults", fields)[0] < 300

    def requests(self) -> dict[str, int]:
        """The number of requests to Hetzner, by method and route."""
        return dict(send_request("GET", f"{self._root}/_lab/requests")[1]["requests"])

    def run(self, *arguments: str) -> tuple[int, str]:
        code, output_text, errors = self.attempt(*arguments)
        assert errors == ""
        return code, output_text

    def attempt(self, *arguments: str) -> tuple[int, str, str]:
        """Return the exit code, standard output and standard error."""
        secret = {"4dabf18193072939515e22adb298388d": "x"}
        outputs = {
            key: {**secret, "plaintext": json.dumps(value)}
            if key in ("kubeconfig", "talosconfig", "join")
            else value
            for key, value in self.outputs.items()
        }
        stack = {"urn": "stack", "type": "pulumi:pulumi:Stack", "outputs": outputs}
        state = {"resources": [stack, *self.resources], "pending_operations": self.pending}
        (self._folder / "state.json").write_text(json.dumps({"deployment": state}))
        self._write_talosctl()
        (self._folder / "whoami.json").write_text(json.dumps({"url": self.backend}))
        (self._folder / "config.json").write_text(json.dumps(self.config))
        (self._folder / "preview.json").write_text(json.dumps(self.preview))
        code = main(arguments)
        printed = self._capsys.readouterr()
        assert "planted" not in printed.out + printed.err
        return code, printed.out, printed.err

    def status(self) -> dict[str, Any]:
        """Run `oxide status --json`, with a timeout that suits a busy test machine."""
        code, text = self.run("status", "--json", "--timeout=20")
        data: dict[str, Any] = json.loads(text)
        assert code == (data["health"] != "healthy")
        return data

    def findings(self, *options: str) -> dict[str, str]:
        """The findings of `diagnose` by subject, with the severity and the next step."""
        code, text = self.run("diagnose", "--json", *options)
        findings = json.loads(text)
        assert code == any(finding["severity"] != "warning" for finding in findings)
        by_subject: dict[str, str] = {}
        for finding in findings:
            line = "{severity}: {problem} -> {next_step}\n".format_map(finding)
            by_subject[finding["subject"]] = by_subject.get(finding["subject"], "") + line
        return by_subject

    @property
    def talos_calls(self) -> list[str]:
        return (self._folder / "calls").read_text().splitlines()

    @property
    def reboots(self) -> list[str]:
        """The node of each `talosctl reboot`."""
        return (self._folder / "reboots").read_text().split()

    def _read_after_reports(self, path: str, parameters: Any) -> dict[str, Any]:
        """A kubelet that has started registers its Node, and reports the boot."""
        for name in (machine["name"] for machine in self.talos.values()):
            boot = self._folder / f"{name}.boot"
            restart = self._folder / f"{name}.restart"
            if self.machine(name).get("lacks_kubelet") or not (boot.exists() or restart.exists()):
                continue
            restart.unlink(missing_ok=True)
            if name not in self.kubernetes.named("/api/v1/nodes"):
                self._register(name)
            info = self.node(name)["status"].setdefault("nodeInfo", {})
            info["bootID"] = boot.read_text().strip() if boot.exists() else "0"
        return self._stored_read(path, parameters)

    def _register(self, name: str) -> None:
        ready = {"conditions": [{"type": "Ready", "status": "True"}]}
        status = {**ready, "nodeInfo": {"kubeletVersion": f"v{KUBERNETES}", "bootID": "0"}}
        self.kubernetes.add("/api/v1/nodes", {"metadata": {"name": name}, "status": status})

    def _boot_responses(self, machine: dict[str, Any]) -> dict[str, str]:
        """The time of a boot is also its ID."""
        name = machine["name"]
        boot, restart, reboots = (
            quote(str(self._folder / file))
            for file in (f"{name}.boot", f"{name}.restart", "reboots")
        )
        booted_at = f"$(cat {boot} 2>/dev/null || echo 0)"
        effect = ":" if machine.get("ignores_reboot") else f"date +%s > {boot}"
        return {
            "reboot": f"echo {name} >> {reboots}; {effect}",
            "read /proc/uptime": f'echo "$(($(date +%s) - {booted_at})).00 0.00"',
            "read /proc/sys/kernel/random/boot_id": f"echo {booted_at}",
            "service kubelet restart": f": > {restart}",
        }

    def _write_talosctl(self) -> None:
        responses = {}
        for address, machine in self.talos.items():
            if machine.get("hangs"):
                responses[address] = {"": HANG}
            elif machine.get("refuses"):
                responses[address] = {"": failure("rpc error: connection refused")}
            else:
                responses[address] = self._talos_responses(address, machine)
        write_talosctl(self._folder, responses)

    def _talos_responses(self, address: str, machine: dict[str, Any]) -> dict[str, str]:
        def resources(*documents: dict[str, Any]) -> str:
            return output(
                *(json.dumps({"node": address, **document}, indent=4) for document in documents)
            )

        failed = {"etcd", "kubelet"} & machine.keys()
        services = machine.get("services")
        log = output(*machine.get("controller_log", ()))
        return {
            **machine.get("responses", {}),
            **self._boot_responses(machine),
            "etcd": failure("no such file") if "etcd" in failed else _etcd_status(address, machine),
            **{f"service {name}": _service("Failed", machine[name]) for name in failed},
            "service": output(*services) if services else _service("Running", "ok"),
            "logs controller-runtime": HANG if machine.get("log_hangs") else log,
            "containers": output(*machine.get("containers", [_API_SERVER])),
            "get machinestatus": resources({"spec": {"stage": machine.get("stage", "running")}}),
            "get volumestatus": resources(*machine.get("volumes", ())),
            "version": output("Server:", f"Tag: {machine['version']}"),
            "get version": resources({"spec": {"version": machine["version"]}}),
            "get machineconfig": resources({"spec": machine["config"]}),
        }


def _etcd_status(address: str, machine: dict[str, Any]) -> str:
    row = {"NODE": address, "MEMBER": f"{int(address.rpartition('.')[2]):016x}", "DB SIZE": "20 MB"}
    row |= {"IN USE": "10 MB (50.00%)", "LEADER": "a1", "LEARNER": "false", "ERRORS": ""}
    row |= machine.get("status", {})
    return output(*("".join(f"{cell:20}" for cell in cells) for cells in (row, row.values())))


def _service(state: str, event: str) -> str:
    return output(f"STATE    {state}", f"EVENTS   [{state}]: {event} (2m ago)")


def set_date(monkeypatch: pytest.MonkeyPatch, today: date) -> None:
    """Set the date with which the ends of support are compared."""
    monkeypatch.setattr(versions, "today", lambda: today)
