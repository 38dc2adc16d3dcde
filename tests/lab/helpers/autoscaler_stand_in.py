"""
A STAND-IN for the official cluster autoscaler, whose Go module is not available everywhere.

It uses the command, environment, mounted Secret and service account of the pod that Oxide created.
It makes the same Hetzner calls as cluster-autoscaler/cloudprovider/hetzner of release 1.36:
`_create` is createServer, and `_delete` is DeleteNodes. `autoscaler_template` decides which pods
fit a pool, as the official program does.

The scaling policy is simplified: add a node while matching pods are pending, and remove one that
has run only system pods for a moment. The tests therefore cover Oxide's integration, but not the
autoscaler's own delays or options. An unknown flag crashes the pod; values are not checked.

If OXIDE_AUTOSCALER names the official program, it runs instead of the stand-in.
"""

import base64
import json
import os
import re
import secrets
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import requests
import yaml
from hcloud import APIException, Client
from hcloud.actions import ActionException
from hcloud.firewalls import Firewall
from hcloud.images import Image
from hcloud.locations import Location
from hcloud.networks import Network
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer, ServerCreatePublicNetwork

from oxide_components.clients.hetzner.error_causes import is_out_of_stock
from tests.lab.helpers.autoscaler_template import (
    DELETION_TAINT,
    GROUP,
    Template,
    can_be_template,
    template_from_config,
    template_from_node,
)
from tests.lab.helpers.stacks import Stack
from tests.support.autoscaler_flags import unknown_flag_log

SCALE_DOWN_DISABLED = "cluster-autoscaler.kubernetes.io/scale-down-disabled"

IDLE = 3.0
"""Seconds that a node must be idle before it is deleted. The official default is ten minutes."""

BACKOFF = 300.0
"""Seconds for which a group is skipped after Hetzner had no stock, as in the official one."""


@dataclass
class Program:
    """One autoscaler process, with the configuration that its pod had at startup."""

    pod: str
    host: str
    """The server that runs the pod. The program stops when it is deleted."""
    groups: dict[str, tuple[int, int, str, str]]
    """Minimum, maximum, server type and location of each node group."""
    environment: Mapping[str, str]
    config: Mapping[str, Any]
    server: str
    """URL of the Kubernetes API."""
    api: requests.Session
    """A session with the permissions of the pod's service account."""
    startup_taints: Sequence[str]
    templates: dict[str, Template] = field(default_factory=dict)
    """The cached node template of each group."""
    empty_since: dict[str, float] = field(default_factory=dict)
    has_priorities: bool = False
    """Whether it runs with the priority expander."""
    failed_at: dict[str, float] = field(default_factory=dict)
    """When an order for each group last failed."""

    @property
    def hetzner(self) -> Client:
        """A Hetzner client with the pod's token and endpoint."""
        return Client(
            self.environment["HCLOUD_TOKEN"], api_endpoint=self.environment["HCLOUD_ENDPOINT"]
        )


@contextmanager
def autoscaler(stack: Stack) -> Iterator[list[str]]:
    """Emulate a stack's autoscaler while its pod runs, and yield a list of unexpected failures."""
    ended = threading.Event()
    failures = list[str]()
    run = _run_official if os.environ.get("OXIDE_AUTOSCALER") else _run
    thread = threading.Thread(target=run, args=(stack, ended, failures), daemon=True)
    thread.start()
    try:
        yield failures
    finally:
        ended.set()
        thread.join(30)


def _run_official(stack: Stack, ended: threading.Event, _: list[str]) -> None:
    """Run the official program with its pod's configuration, but with shorter delays."""
    process = None
    running_uid = ""
    while not ended.wait(0.5):
        try:
            pod = _running_pod(stack)
        except AssertionError:
            pod = None
        uid = pod["metadata"]["uid"] if pod else ""
        if uid == running_uid:
            continue
        if process:
            process.kill()
            process.wait()
        process = _start_official(stack, pod) if pod else None
        running_uid = uid
    if process:
        process.kill()
        process.wait()


def _start_official(stack: Stack, pod: Mapping[str, Any]) -> subprocess.Popen[bytes]:
    program = _program_of(stack, pod)
    (container,) = pod["spec"]["containers"]
    config = stack.project / "autoscaler.json"
    config.write_text(json.dumps(program.config))
    access = yaml.safe_load(stack.outputs()["kubeconfig"])
    token = program.api.headers["Authorization"].removeprefix("Bearer ")
    for user in access["users"]:
        user["user"] = {"token": token}
    kubeconfig = stack.project / "autoscaler.yaml"
    kubeconfig.write_text(yaml.safe_dump(access))
    command = [
        os.environ["OXIDE_AUTOSCALER"],
        *container["command"][1:],
        f"--kubeconfig={kubeconfig}",
        "--address=127.0.0.1:0",
        "--scan-interval=1s",
        f"--scale-down-unneeded-time={IDLE}s",
        f"--scale-down-delay-after-add={IDLE}s",
        "--unremovable-node-recheck-timeout=1s",
    ]
    env = {**program.environment, "HCLOUD_CLUSTER_CONFIG_FILE": str(config)}
    with (stack.project / "autoscaler.log").open("ab") as log:
        return subprocess.Popen(command, env=env, stderr=log)


def _run(stack: Stack, ended: threading.Event, failures: list[str]) -> None:
    program: Program | None = None
    while not ended.wait(1):
        try:
            pod = _running_pod(stack)
            if pod is None:
                program = None
                continue
            if program is None or program.pod != pod["metadata"]["uid"]:
                program = _program_of(stack, pod)
            _scale(program, stack)
        except requests.ConnectionError, AssertionError:
            # The cluster does not exist yet or was deleted, so there is no pod.
            program = None
        except (APIException, ActionException, PermissionError, LookupError) as error:
            # The real one logs it and tries again.
            failures.append(str(error))


def _running_pod(stack: Stack) -> dict[str, Any] | None:
    """Return the pod in which the program runs, and crash those in which it could not start."""
    selector = ("-n", "kube-system", "get", "pods", "-l", "app=cluster-autoscaler", "-o", "json")
    for pod in json.loads(stack.kubectl(*selector))["items"]:
        ready = [c["type"] for c in pod["status"].get("conditions", []) if c["status"] == "True"]
        if "Ready" not in ready or pod["metadata"].get("deletionTimestamp"):
            continue
        if log := unknown_flag_log(pod["spec"]["containers"][0]["command"]):
            _crash(stack, pod, log)
        else:
            return dict(pod)
    return None


def _crash(stack: Stack, pod: Mapping[str, Any], log: str) -> None:
    """Report a crash like a kubelet, which quotes the log only if the container asks for it."""
    (container,) = pod["spec"]["containers"]
    end = {"exitCode": 2, "reason": "Error"}
    if container["terminationMessagePolicy"] == "FallbackToLogsOnError":
        end["message"] = log
    crashed = {
        "name": container["name"],
        "image": container["image"],
        "restartCount": 1,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": end},
    }
    conditions = [{"type": kind, "status": "False"} for kind in ("Ready", "ContainersReady")]
    patch = json.dumps({"status": {"conditions": conditions, "containerStatuses": [crashed]}})
    name = pod["metadata"]["name"]
    stack.kubectl("-n", "kube-system", "patch", "pod", name, "--subresource=status", "-p", patch)


def _program_of(stack: Stack, pod: Mapping[str, Any]) -> Program:
    (container,) = pod["spec"]["containers"]
    (volume,) = (volume for volume in pod["spec"]["volumes"] if volume["name"] == "config")
    environment = {
        variable["name"]: variable.get("value")
        or _secret(stack, variable["valueFrom"]["secretKeyRef"]["name"])[
            variable["valueFrom"]["secretKeyRef"]["key"]
        ]
        for variable in container["env"]
    }
    assert "--cloud-provider=hetzner" in container["command"]
    specs = [
        arg.removeprefix("--nodes=").split(":")
        for arg in container["command"]
        if arg.startswith("--nodes=")
    ]
    folder, _, file = environment["HCLOUD_CLUSTER_CONFIG_FILE"].rpartition("/")
    assert container["volumeMounts"][0]["mountPath"] == folder
    kubeconfig = yaml.safe_load(stack.outputs()["kubeconfig"])
    cluster = kubeconfig["clusters"][0]["cluster"]
    return Program(
        pod=pod["metadata"]["uid"],
        host=pod["spec"]["nodeName"],
        groups={
            name: (int(minimum), int(maximum), *rest) for minimum, maximum, *rest, name in specs
        },
        environment=environment,
        config=json.loads(_secret(stack, volume["secret"]["secretName"])[file]),
        server=cluster["server"],
        api=_session(
            stack, pod["spec"]["serviceAccountName"], cluster["certificate-authority-data"]
        ),
        has_priorities=any(arg.startswith("--expander=priority") for arg in container["command"]),
        startup_taints=[
            arg.removeprefix("--startup-taint=")
            for arg in container["command"]
            if arg.startswith("--startup-taint=")
        ],
    )


def _secret(stack: Stack, name: str) -> dict[str, str]:
    secret = json.loads(stack.kubectl("-n", "kube-system", "get", "secret", name, "-o", "json"))
    return {key: base64.b64decode(value).decode() for key, value in secret["data"].items()}


def _session(stack: Stack, account: str, authority: str) -> requests.Session:
    token = stack.kubectl("-n", "kube-system", "create", "token", account).strip()
    file = stack.project / "authority.pem"
    file.write_bytes(base64.b64decode(authority))
    session = requests.Session()
    session.trust_env = False
    session.verify = str(file)
    session.headers["Authorization"] = f"Bearer {token}"
    return session


def _items(program: Program, path: str) -> list[dict[str, Any]]:
    return list(_request(program, "GET", path).json().get("items", ()))


def _request(program: Program, method: str, path: str, body: Any = None) -> requests.Response:
    """Send a Kubernetes API request. Only a 403 raises an error; other responses are returned."""
    response = program.api.request(method, f"{program.server}{path}", json=body, timeout=10)
    if response.status_code == requests.codes.forbidden:
        raise PermissionError(response.text)
    return response


def _scale(program: Program, stack: Stack) -> None:
    nodes = {node["metadata"]["name"]: node for node in _items(program, "/api/v1/nodes")}
    pods = _items(program, "/api/v1/pods")
    used = {
        pod["spec"].get("nodeName") for pod in pods if pod["metadata"]["namespace"] != "kube-system"
    }
    servers = program.hetzner.servers.get_all(label_selector=GROUP)
    served: list[Mapping[str, Any]] = []
    for group in _groups_by_priority(program):
        minimum, maximum, _, _ = program.groups[group]
        group_servers = [server for server in servers if server.labels[GROUP] == group]
        schedulable = [
            s
            for s in group_servers
            if not nodes.get(s.name, {"spec": {}})["spec"].get("unschedulable")
        ]
        booting = [server for server in schedulable if not _is_ready(nodes.get(server.name))]
        template = _template(
            program, group, [nodes[s.name] for s in group_servers if s.name in nodes]
        )
        pending = [pod for pod in pods if _is_unschedulable(pod) and template.fits(pod)]
        # The scheduler may not have looked at a new node yet.
        free = [
            template
            if server in booting
            else template_from_node(nodes[server.name], program.startup_taints)
            for server in schedulable
            if server in booting or server.name not in used
        ]
        unplaced = [pod for pod in pending if not any(node.fits(pod) for node in free)]
        unplaced = [pod for pod in unplaced if pod not in served]
        may_grow = (
            len(group_servers) < maximum
            and time.monotonic() > program.failed_at.get(group, -BACKOFF) + BACKOFF
        )
        if program.has_priorities:
            served += [pod for pod in pending if may_grow or pod not in unplaced]
        if may_grow and (unplaced or len(group_servers) < minimum):
            try:
                _create(program, stack, group)
            except APIException as error:
                if not is_out_of_stock(error):
                    raise
                program.failed_at[group] = time.monotonic()
            continue
        for server in schedulable:
            blocking_pods = [pod for pod in pods if _blocks_removal(server, pod)]
            annotations = nodes.get(server.name, {}).get("metadata", {}).get("annotations", {})
            is_kept = annotations.get(SCALE_DOWN_DISABLED) == "true"
            # The scheduler may let ten seconds pass before it tries a pod again.
            if server in booting or server.name in used or pending or is_kept:
                program.empty_since.pop(server.name, None)
                continue
            since = program.empty_since.setdefault(server.name, time.monotonic())
            if time.monotonic() - since < IDLE or len(group_servers) <= minimum:
                continue
            if blocking_pods:
                _drain(program, nodes[server.name], blocking_pods)
            else:
                server.delete()
            break


def _groups_by_priority(program: Program) -> list[str]:
    """The groups by their priority. The priority expander ignores those without one."""
    if not program.has_priorities:
        return list(program.groups)
    path = "/api/v1/namespaces/kube-system/configmaps"
    maps = {config_map["metadata"]["name"]: config_map for config_map in _items(program, path)}
    priorities = yaml.safe_load(maps["cluster-autoscaler-priority-expander"]["data"]["priorities"])
    return [
        group
        for priority in sorted(priorities, reverse=True)
        for group in program.groups
        if any(re.search(pattern, group) for pattern in priorities[priority])
    ]


def _template(program: Program, group: str, nodes: Sequence[Mapping[str, Any]]) -> Template:
    """The expected labels and taints of a group's next node."""
    if example := next(filter(can_be_template, nodes), None):
        program.templates[group] = template_from_node(example, program.startup_taints)
    if group not in program.templates:
        _, _, server_type, location = program.groups[group]
        architecture = "arm64" if server_type.startswith("cax") else "amd64"
        config = program.config["nodeConfigs"][group]
        return template_from_config(config, group, server_type, location, architecture)
    return program.templates[group]


def _drain(program: Program, node: dict[str, Any], pods: Sequence[Mapping[str, Any]]) -> None:
    """Move system pods away, as --skip-nodes-with-system-pods=false allows."""
    taints = node["spec"].setdefault("taints", [])
    if not taints:
        taints.append({"key": DELETION_TAINT, "value": "now", "effect": "NoSchedule"})
        _request(program, "PUT", f"/api/v1/nodes/{node['metadata']['name']}", node)
    for pod in pods:
        metadata = {key: pod["metadata"][key] for key in ("name", "namespace")}
        path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}/eviction"
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata}
        _request(program, "POST", path, eviction)


def _is_ready(node: Mapping[str, Any] | None) -> bool:
    if node is None or any(
        taint["key"] != DELETION_TAINT for taint in node["spec"].get("taints", [])
    ):
        return False
    return any(c["type"] == "Ready" and c["status"] == "True" for c in node["status"]["conditions"])


def _blocks_removal(server: BoundServer, pod: Mapping[str, Any]) -> bool:
    """Whether a pod prevents this server's removal. DaemonSet pods and static pods do not."""
    owners = [owner["kind"] for owner in pod["metadata"].get("ownerReferences", [])]
    return pod["spec"].get("nodeName") == server.name and not {"DaemonSet", "Node"} & set(owners)


def _is_unschedulable(pod: Mapping[str, Any]) -> bool:
    """Whether a pod is unschedulable."""
    return any(c.get("reason") == "Unschedulable" for c in pod["status"].get("conditions", []))


def _create(program: Program, stack: Stack, group: str) -> None:
    """createServer in hetzner_node_group.go with a subnet: create powered off, attach, power on."""
    _, _, server_type, location = program.groups[group]
    config = program.config["nodeConfigs"][group]
    environment = program.environment
    hetzner = program.hetzner
    kind = hetzner.server_types.get_by_name(server_type)
    assert kind is not None
    architecture = {"arm": "arm64", "x86": "amd64"}[str(kind.architecture)]
    firewall = environment.get("HCLOUD_FIREWALL")
    key = environment.get("HCLOUD_SSH_KEY")
    if hetzner.servers.get_by_name(program.host) is None:
        return
    response = hetzner.servers.create(
        name=f"{group}-{secrets.randbits(63):x}",
        server_type=ServerType(name=server_type),
        image=_image(hetzner, config["imagesForArch"][architecture], str(kind.architecture)),
        user_data=config["cloudInit"],
        location=Location(name=location),
        start_after_create=False,
        labels={**config["serverLabels"], GROUP: group},
        public_net=ServerCreatePublicNetwork(
            enable_ipv4=environment["HCLOUD_PUBLIC_IPV4"] == "true",
            enable_ipv6=environment["HCLOUD_PUBLIC_IPV6"] == "true",
        ),
        firewalls=[Firewall(id=int(firewall))] if firewall else [],
        ssh_keys=[hetzner.ssh_keys.get_by_id(int(key))] if key else [],
    )
    for action in (response.action, *response.next_actions):
        action.wait_until_finished()
    network = Network(id=int(environment["HCLOUD_NETWORK"]))
    subnet = program.config["defaultSubnetIPRange"]
    response.server.attach_to_network(network, ip_range=subnet).wait_until_finished()
    response.server.power_on().wait_until_finished()


def _image(hetzner: Client, id_or_selector: str, architecture: str) -> Image:
    """
    findImage in the same file: an ID, or the newest snapshot that matches a label selector.

    Image names are not needed here.
    """
    if id_or_selector.isdigit():
        return Image(id=int(id_or_selector))
    images = hetzner.images.get_all(
        type=["snapshot"],
        sort=["created:desc"],
        architecture=[architecture],
        label_selector=id_or_selector,
    )
    for image in images:
        if image.status == "available":
            return image
    raise LookupError(f"unable to find image {id_or_selector} with architecture {architecture}")
