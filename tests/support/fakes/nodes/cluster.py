"""A cluster in memory that stands in for talosctl and the Kubernetes API."""

import contextlib
import json
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Self

import yaml

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.nodes import CORDONED, KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.talos.talosctl import NoAnswerError, TalosError
from tests.support.fakes.clock import Clock
from tests.support.fakes.nodes.etcd import FakeEtcd

_STATIC_PODS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
_CONFIG_VERSION = "talos.dev/config-version"
_LOCATION = "csi.hetzner.cloud/location"

BOOT_SECONDS = 20.0
"""Downtime of a rebooting node. Its kubelet reports ten seconds later."""


def address_of(index: int) -> str:
    """Private address of a control plane."""
    return f"10.0.0.1{index}"


class FakeCluster(KubernetesApi):
    """Nodes, etcd members and Node objects. Every mutating call is logged in `actions`."""

    def __init__(self, control_planes: int, workers: int, clock: Clock | None = None) -> None:
        self.members = {f"demo-cp-{i}": address_of(i) for i in range(1, control_planes + 1)}
        self.alive = {address_of(i): f"demo-cp-{i}" for i in range(1, control_planes + 1)}
        self.alive |= {f"10.0.1.{i}": f"demo-worker-{i}" for i in range(1, workers + 1)}
        self.addresses = {name: address for address, name in self.alive.items()}
        self.nodes = {name: _node(name, address) for name, address in self.addresses.items()}
        self.unhealthy_members: set[str] = set()
        self.etcd_error = "unwell"
        """The error that the `unhealthy_members` report."""
        self.pdb_blocked: set[str] = set()
        self.volume_nodes: set[str] = set()
        """Nodes with a pod whose volume is in their location."""
        self.local_volumes: set[str] = set()
        """Nodes with a bound local volume that no pod uses."""
        self.leave_refused = False
        self.api_down = False
        self.reporting: set[str] = set()
        self._reports = 0
        self.report_interval = timedelta(seconds=10)
        self.actions: list[str] = []
        self.recorded: list[dict[str, Any]] = []
        """The state that the engine saved for failed changes."""
        self.clock = clock or Clock()
        self.configs = dict.fromkeys(self.nodes, "")
        self.staged: dict[str, str] = {}
        self.boots = dict.fromkeys(self.nodes, 1)
        self.never_boots: set[str] = set()
        """Nodes that do not come back from a restart."""
        self.versions = dict.fromkeys(self.nodes, "v1.13.9")
        """Talos version that each node runs."""
        self.installed: dict[str, str] = {}
        """Talos version that each node boots next."""
        self.other_slot: dict[str, str] = {}
        """Talos version that the boot loader falls back to if the installed one does not boot."""
        self.falls_back: set[str] = set()
        """Nodes that do not boot what was installed."""
        self.images_missing = False
        self.boot_seconds = BOOT_SECONDS
        self.dead_kubelets: set[str] = set()
        self.failed_services: dict[str, str] = {}
        """The errors of services that Talos no longer restarts, keyed by `SERVICE NODE`."""
        self.kubelet_starts = dict.fromkeys(self.nodes, 1)
        self.learners: set[str] = set()
        self.etcd = FakeEtcd(
            self.clock,
            self.versions,
            lambda: [name for name in self.members if name in self.alive.values()],
        )
        self.leader = "id-demo-cp-1"
        self.no_etcd_data: set[str] = set()
        self.api_unready: set[str] = set()
        """Public addresses whose Kubernetes API does not serve."""
        self.outdated_pods: dict[str, str] = {}
        """The outdated version marker of each static pod, by pod name."""
        self.conflicts = 0
        self.logs_cordons = False
        self.uncordon_fails = False
        """Whether uncordoning fails because the API has become unreachable."""
        self.calls: list[str] = []
        self.node_list_count = 0
        """How often Node objects were listed."""
        self.before_call: dict[str, Callable[[], None]] = {}
        """Hooks that run just before a call, keyed by the call's first words."""
        self.client = "v1.14.8"
        """Version of talosctl."""
        self._files: dict[str, str] = {}

    # talosctl

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def run(self, *args: str, node: str, endpoint: str, timeout: float = 30) -> str:
        if "," in node:
            return "".join(
                self.run(*args, node=address, endpoint=endpoint) for address in node.split(",")
            )
        words = [arg for arg in args if not arg.startswith("--")]
        via = address_of(int(endpoint.rsplit(".", 1)[1]))
        if via not in self.alive or node not in self.alive:
            raise TalosError(f"talosctl {words[0]} on {node}: no route to host")
        if words == ["logs", "controller-runtime"]:
            return ""
        name = self.alive[node]
        self.calls.append(f"{' '.join(words)} {name}")
        if hook := self.before_call.get(words[0]):
            hook()
        match words:
            case ["get", "machineconfig", "v1alpha1", "-o", "yaml"]:
                return yaml.safe_dump({"node": node, "spec": self.configs[name]})
            case ["get", "machineconfig", "v1alpha1", "-o", "json"]:
                return json.dumps({"node": node, "spec": self.configs[name]}, indent=4) + "\n"
            case ["get", "machinestatus", "-o", "yaml"]:
                return "spec: {stage: running}"
            case ["get", "staticpods", "-o", "yaml"]:
                return yaml.safe_dump_all(_static_pod(name) for name in _STATIC_PODS)
            case ["get", "extensions", "-o", "yaml"]:
                extension = {"name": "schematic", "version": "abc"}
                return yaml.safe_dump({"node": node, "spec": {"metadata": extension}})
            case ["apply-config"]:
                return self._apply(name, dict(arg[2:].split("=", 1) for arg in args[1:]))
            case ["read", "/proc/sys/kernel/random/boot_id"]:
                return f"boot-{self.boots[name]}\n"
            case ["reboot"]:
                self.actions.append(f"reboot {name}")
                self.reboot(name)
                return ""
            case ["version"]:
                return f"Client:\n\tTag:  v1.13.0\nServer:\n\tTag:  {self.versions[name]}\n"
            case ["image", "pull" | "remove", image] if image.startswith("registry.k8s.io/pause"):
                return ""
            case ["image", "pull", image]:
                assert "--namespace=system" in args
                if self.images_missing:
                    raise TalosError(f"talosctl image on node: failed to pull {image}: not found")
                return ""
            case ["upgrade"]:
                assert "--no-reboot" in args
                (image,) = (arg[8:] for arg in args if arg.startswith("--image="))
                return self._upgrade(name, image)
            case ["kubeconfig", "-"]:
                return "answer"
            case ["list", "/var/lib/etcd"]:
                has_data = name in self.members and name not in self.no_etcd_data
                return "NODE   NAME\n.\nmember\n" if has_data else "NODE   NAME\n.\n"
            case ["etcd", "members" | "status" as subcommand] if not self.etcd.is_running(name):
                # Talos waits for etcd until the caller's timeout.
                self.clock.sleep(timeout)
                raise NoAnswerError(f"talosctl etcd {subcommand} on {node}: no answer")
            case ["bootstrap"]:
                self.no_etcd_data.clear()
                return ""
            case ["etcd", "members"]:
                rows = [
                    ["NODE", "ID", "HOSTNAME", "PEER URLS", "CLIENT URLS", "LEARNER"],
                    *(
                        [node, f"id-{n}", n, f"https://{a}:2380", f"https://{a}:2379", "false"]
                        for n, a in self.members.items()
                    ),
                ]
                return _table(rows)
            case ["etcd", "status"]:
                state = [self.etcd_error if name in self.unhealthy_members else ""]
                headers = ["NODE", "MEMBER", "LEADER", "LEARNER", "PROTOCOL", "STORAGE", "ERRORS"]
                learner = str(name in self.learners).lower()
                versions = [f"{self.etcd.member(name)}.9", f"{self.etcd.cluster_version}.0"]
                return _table(
                    [headers, [node, f"id-{name}", self.leader, learner, *versions, *state]]
                )
            case ["etcd", "downgrade", action, *minor]:
                return self.etcd.downgrade(action, *minor)
            case ["service", service]:
                has_exited = service == "etcd" and not self.etcd.is_running(name)
                waits = "error running etcd, going to restart forever" if has_exited else None
                return service_text(self.failed_services.get(f"{service} {name}"), waits)
            case ["service", service, "start"]:
                # Talos does not allow starting etcd through its API.
                assert service == "kubelet"
                self.actions.append(f"start {service} {name}")
                self.failed_services.pop(f"{service} {name}", None)
                self.nodes[name]["status"]["conditions"] = [{"type": "Ready", "status": "True"}]
                return ""
            case ["containers"]:
                return f"kube-system/kube-apiserver-{name}:kube-apiserver:1  0  CONTAINER_CREATED\n"
            case ["logs", "etcd"]:
                return self.etcd.log(name)
            case ["etcd", "leave"]:
                if self.leave_refused:
                    raise TalosError("talosctl etcd on node: etcdserver: unhealthy cluster")
                self.actions.append(f"leave {name}")
                del self.members[name]
                return ""
            case ["etcd", "remove-member", member]:
                self.actions.append(f"remove {member.removeprefix('id-')}")
                del self.members[member.removeprefix("id-")]
                return ""
            case ["reset"]:
                graceful = "graceful" if "--graceful=true" in args else "hard"
                assert "--reboot=false" in args
                self.actions.append(f"reset {name} {graceful}")
                del self.alive[node]
                return ""
        raise AssertionError(words)

    def client_version(self) -> str:
        return self.client

    def _upgrade(self, name: str, image: str) -> str:
        if self.images_missing:
            raise TalosError(f"talosctl upgrade on node: failed to pull image {image}: not found")
        version = image.rpartition(":")[2]
        self.actions.append(f"upgrade {name} {version}")
        self.other_slot[name] = self.installed.get(name, self.versions[name])
        self.installed[name] = version
        return ""

    @contextlib.contextmanager
    def file(self, text: str) -> Iterator[str]:
        name = f"/dev/shm/input-{len(self._files)}"  # noqa: S108 - no file is written
        self._files[name] = text
        yield name
        self._files[name] = "gone"

    def reboot(self, name: str) -> None:
        """Shut the node down. Unless it is in `never_boots`, it boots with its staged changes."""
        address = self.addresses[name]
        del self.alive[address]
        if name not in self.never_boots:
            self.clock.after(self.boot_seconds, lambda: self.boot(name))
            return
        unknown = {"type": "Ready", "status": "Unknown", "since": self.clock.now}

        def mark_not_ready() -> None:
            if address not in self.alive:
                self.nodes[name]["status"]["conditions"] = [unknown]

        self.clock.after(50, mark_not_ready)

    def boot(self, name: str) -> None:
        """Bring a node up with what was installed and staged."""
        installed = self.installed.pop(name, self.versions[name])
        if name in self.falls_back:
            if self.other_slot.get(name) == installed:
                return
            installed = self.other_slot.get(name, installed)
        self.alive[self.addresses[name]] = name
        self.nodes[name]["status"]["conditions"] = [{"type": "Ready", "status": "True"}]
        self.boots[name] += 1
        self.kubelet_starts[name] += 1
        self.nodes[name]["status"]["nodeInfo"].setdefault(
            "osImage", f"Talos ({self.versions[name]})"
        )
        self.versions[name] = installed
        self.etcd.follow()
        self.configs[name] = self.staged.pop(name, self.configs[name])
        node_info = self.nodes[name]["status"]["nodeInfo"]
        new_info = {
            "bootID": f"boot-{self.boots[name]}",
            "osImage": f"Talos ({self.versions[name]})",
        }
        self.clock.after(10, lambda: node_info.update(new_info))

    def _apply(self, name: str, flags: Mapping[str, str]) -> str:
        config = self._files[flags["file"]]
        mode = flags["mode"]
        if "unknown-key" in config:
            raise TalosError(
                "talosctl apply-config on node: unknown-key",
                "error applying new configuration: rpc error: code = InvalidArgument desc = unknown keys found during "
                f"decoding:\n{config}\n",
            )
        if "refused-by-talos" in config:
            raise TalosError(
                "talosctl apply-config on node: * a label is refused",
                "error applying new configuration: rpc error: code = InvalidArgument desc = 1 error occurred:\n"
                "\t* a label is refused\n",
            )
        # Until Talos 1.13, nodes rejected changes that need a reboot.
        if mode == "no-reboot" and "needs-a-reboot" in config:
            raise TalosError(
                f"talosctl apply-config on node: {config.splitlines()[-1]}",
                "error applying new configuration: rpc error: code = InvalidArgument desc = this config change can't be "
                f"applied in immediate mode\ndiff: {config}",
            )
        self.actions.append(f"apply {name} {mode}")
        self.staged.pop(name, None)
        self.kubelet_starts[name] += mode == "no-reboot" and name not in self.dead_kubelets
        (self.configs if mode == "no-reboot" else self.staged)[name] = config
        return ""

    # Kubernetes

    def node(self, name: str) -> KubeNode | None:
        if self.api_down:
            raise ApiUnavailableError("https://192.0.2.1:6443: timed out")
        return KubeNode(self._node_object(name)) if name in self.nodes else None

    def _node_object(self, name: str) -> dict[str, Any]:
        node: dict[str, Any] = json.loads(json.dumps(self.nodes[name]))
        node["status"]["nodeInfo"].setdefault("osImage", f"Talos ({self.versions[name]})")
        for condition in node["status"].get("conditions", ()):
            condition["lastHeartbeatTime"] = f"start {self.kubelet_starts[name]}"
            if (since := condition.pop("since", None)) is not None:
                elapsed = timedelta(seconds=self.clock.now - since)
                condition["lastTransitionTime"] = (datetime.now(UTC) - elapsed).isoformat()
        return node

    def pod(self, namespace: str, name: str) -> Pod | None:
        assert namespace == "kube-system"
        return Pod(
            {
                "metadata": {
                    "name": name,
                    "annotations": {_CONFIG_VERSION: self.outdated_pods.get(name, "7")},
                },
                "status": {"conditions": [{"type": "Ready", "status": "True"}]},
            }
        )

    def not_ready_reason(self, server: str) -> str | None:
        address = server.removeprefix("https://").partition(":")[0]
        via = address_of(int(address.rsplit(".", 1)[1]))
        if via not in self.alive:
            return "Connection refused"
        return "HTTP 500 etcd" if address in self.api_unready else None

    def last_report(self, name: str) -> str | None:
        is_alive = name in self.alive.values() and name not in self.dead_kubelets
        self._reports += is_alive or name in self.reporting
        return (datetime(2026, 1, 1, tzinfo=UTC) + self._reports * self.report_interval).isoformat()

    def patch_node(self, name: str, patch: Mapping[str, Any]) -> bool:
        if self.conflicts and "resourceVersion" in patch["metadata"]:
            self.conflicts -= 1
            raise ApiUnavailableError(f"PATCH node {name}: the object has been modified")
        if (node := self.nodes.get(name)) is None:
            return False
        if labels := patch["metadata"].get("labels"):
            merged = {**node["metadata"]["labels"], **labels}
            node["metadata"]["labels"] = {k: v for k, v in merged.items() if v is not None}
            return True
        if annotations := patch["metadata"].get("annotations"):
            merged = {**node["metadata"]["annotations"], **annotations}
            node["metadata"]["annotations"] = {k: v for k, v in merged.items() if v is not None}
        if "spec" not in patch:
            return True
        version = node["metadata"]["resourceVersion"]
        assert patch["metadata"]["resourceVersion"] == version, "nobody else's change may get lost"
        node["metadata"]["resourceVersion"] = str(int(version) + 1)
        node["spec"].update(patch["spec"])
        self.actions.append(f"taints {name}")
        return True

    def items(self, path: str) -> list[dict[str, Any]]:
        if self.api_down:
            raise ApiUnavailableError("https://192.0.2.1:6443: timed out")
        name = path.rpartition("%3D")[2]
        if path.startswith("/api/v1/nodes"):
            self.node_list_count += 1
            return [self._node_object(name) for name in self.nodes]
        if path.endswith("/persistentvolumes"):
            local = map(_local_volume, sorted(self.local_volumes))
            return [*map(self._volume, sorted(self.volume_nodes)), *local]
        owners = [{"kind": "ReplicaSet", "uid": "1", "controller": True}]
        pod = {
            "metadata": {
                "name": f"pod-on-{name}",
                "namespace": "default",
                "ownerReferences": owners,
            },
            "spec": {"volumes": [{"persistentVolumeClaim": {"claimName": f"data-{name}"}}]},
        }
        return [pod] if name in self.pdb_blocked | self.volume_nodes else []

    def _volume(self, node: str) -> dict[str, Any]:
        location = self.nodes[node]["metadata"]["labels"][_LOCATION]
        requirement = {"key": _LOCATION, "operator": "In", "values": [location]}
        return {
            "spec": {
                "claimRef": {"namespace": "default", "name": f"data-{node}"},
                "nodeAffinity": {
                    "required": {"nodeSelectorTerms": [{"matchExpressions": [requirement]}]}
                },
            },
            "status": {"phase": "Bound"},
        }

    def volumes_of(self, pods: object) -> set[str]:
        return set()

    def evict(self, namespace: str, pod: str) -> str | None:
        return "The disruption budget web needs 3 healthy pods and has 3 currently"

    def set_unschedulable(self, name: str, unschedulable: bool) -> bool:
        if self.uncordon_fails and not unschedulable:
            raise ApiUnavailableError(f"PATCH node {name}: timed out")
        node = self.nodes[name]
        node["spec"]["unschedulable"] = unschedulable
        if unschedulable:
            node["metadata"]["annotations"][CORDONED] = "true"
        else:
            node["metadata"]["annotations"].pop(CORDONED, None)
        if self.logs_cordons:
            self.actions.append(f"{'' if unschedulable else 'un'}cordon {name}")
        return True

    def delete_node(self, name: str) -> None:
        if self.nodes.pop(name, None):
            self.actions.append(f"delete {name}")

    # Hetzner

    def power(self, cluster_name: str, name: str, *, on: bool) -> bool:
        assert cluster_name == "demo"
        is_running = name in self.alive.values()
        if name not in self.addresses or is_running == on:
            return False
        self.actions.append(f"power {'on' if on else 'off'} {name}")
        address = self.addresses[name]
        if on:
            self.alive[address] = name
            self.nodes[name] = _node(name, address)
        else:
            del self.alive[address]
        return True

    def kill(self, name: str) -> None:
        del self.alive[self.addresses[name]]
        self.nodes[name]["status"]["conditions"] = [{"type": "Ready", "status": "Unknown"}]

    def cordoned(self) -> list[str]:
        return sorted(n for n, node in self.nodes.items() if node["spec"].get("unschedulable"))


def service_text(failure: str | None = None, waits: str | None = None) -> str:
    """The output of `talosctl service NAME` for a running, failed or restarting service."""
    state = "Running"
    event = "Health check successful"
    if failure or waits:
        state, event = ("Failed", failure) if failure else ("Waiting", waits)
    return (
        f"NODE     10.0.0.11\nID       name\nSTATE    {state}\nHEALTH   ?\n"
        f"EVENTS   [{state}]: {event} (5s ago)\n         [Preparing]: Running pre state (9s ago)\n"
    )


def _table(rows: list[list[str]]) -> str:
    widths = [max(len(row[column]) for row in rows) + 3 for column in range(len(rows[0]))]
    return "\n".join(
        "".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in rows
    )


def _local_volume(node: str) -> dict[str, Any]:
    requirement = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    return {
        "spec": {
            "local": {"path": "/var/mnt/data"},
            "claimRef": {"namespace": "default", "name": f"local-{node}"},
            "nodeAffinity": {
                "required": {"nodeSelectorTerms": [{"matchExpressions": [requirement]}]}
            },
        },
        "status": {"phase": "Bound"},
    }


def _static_pod(component: str) -> dict[str, Any]:
    return {
        "metadata": {"id": component},
        "spec": {"metadata": {"annotations": {_CONFIG_VERSION: "7", "example.com/other": "1"}}},
    }


def _node(name: str, address: str) -> dict[str, Any]:
    return {
        "metadata": {
            "name": name,
            "resourceVersion": "1",
            "labels": {"oxide/pool": name.split("-")[1], _LOCATION: "fsn1"},
            "annotations": {},
        },
        "spec": {},
        "status": {
            "nodeInfo": {"bootID": "boot-1"},
            "conditions": [{"type": "Ready", "status": "True"}],
            "addresses": [{"type": "InternalIP", "address": address}],
        },
    }
