"""Migrating other clusters with the commands of `oxide move-in`."""

import json
import subprocess
import sys
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from hcloud import Client
from hcloud.images import Image
from hcloud.locations import Location
from hcloud.server_types import ServerType
from hcloud.servers import ServerCreatePublicNetwork

from lab.instance import Lab
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.availability import APPLICATION, deployment
from tests.lab.helpers.examples import CHARTS
from tests.lab.helpers.inline_manifests import NAMESPACE_KEY, NAMESPACE_PATCH, inventory
from tests.lab.helpers.node_lab import KUBERNETES_VERSION, eventually
from tests.lab.helpers.stacks import TRACEBACK, Stack, make_stack, run_shell
from tests.support.soak import SOAK

ADD_ONS = ("cloudController", "csi")

KEPT = "namespaces,deployments,configmaps,secrets,services,serviceaccounts"


_STORE = (
    {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "store", "namespace": "default"},
        "spec": {"type": "LoadBalancer", "selector": {"app": "store"}, "ports": [{"port": 80}]},
    },
    {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data", "namespace": "default"},
        "spec": {
            "storageClassName": "hcloud-volumes",
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "10Gi"}},
        },
    },
    {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "store", "namespace": "default"},
        "spec": {
            "selector": {"matchLabels": {"app": "store"}},
            "template": {
                "metadata": {"labels": {"app": "store"}},
                "spec": {
                    "containers": [
                        {
                            "name": "store",
                            "image": "nginx",
                            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
                        }
                    ],
                    "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
                },
            },
        },
    },
)
"""An application with a load balancer and a volume at Hetzner."""


class OldCluster:
    """A running cluster, accessed only through its owner's credentials."""

    def __init__(self, lab: Lab, directory: Path, prefix: str) -> None:
        self.lab = lab
        self.directory = directory
        self.prefix = prefix
        self.add_ons: tuple[str, ...] = ()
        self.address = ""
        """The control plane's address, if `directory` has the machine configs."""
        self.talosconfig = directory / "talosconfig"
        self.kubeconfig = directory / "kubeconfig"

    def run(self, *command: str, stdin: str | None = None) -> str:
        """A command with these credentials, which must succeed."""
        files = {"TALOSCONFIG": str(self.talosconfig), "KUBECONFIG": str(self.kubeconfig)}
        process = subprocess.run(
            command,
            cwd=self.directory,
            env={**self.lab.env(), **files},
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            timeout=300,
        )
        assert process.returncode == 0, f"{' '.join(command[:3])}: {process.stderr}"
        return process.stdout

    def fill(self, *more: Mapping[str, object]) -> None:
        """Give it an application and objects of its own."""
        objects = [
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}},
            {
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": {"name": "orders", "namespace": "shop"},
                "stringData": {"password": "before"},
            },
            deployment(2),
            *more,
        ]
        text = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        self.run("kubectl", "apply", "-f", "-", stdin=text)
        self.run("kubectl", "rollout", "status", f"deployment/{APPLICATION}", "--timeout=180s")

    def switch_off(self) -> None:
        """Power off the servers, like `hcloud server poweroff`."""
        cloud = Client(token=self.lab.token, api_endpoint=self.lab.endpoint)
        for server in cloud.servers.get_all():
            if server.name.startswith(self.prefix):
                server.power_off().wait_until_finished()


def by_talosctl(lab: Lab, directory: Path) -> OldCluster:
    """
    A control plane and a worker with Talos' defaults: Flannel, kube-proxy, no private network.
    """
    cluster = OldCluster(lab, directory, "other-")
    cloud = Client(token=lab.token, api_endpoint=lab.endpoint)
    location = Location("nbg1")
    response = cloud.primary_ips.create(type="ipv4", name="other-api", location=location)
    address = response.primary_ip.ip
    cluster.address = address
    cluster.run(
        *("talosctl", "gen", "config", "other", f"https://{address}:6443", "--with-docs=false"),
        *("--with-examples=false", f"--kubernetes-version={KUBERNETES_VERSION}"),
        f"--config-patch-control-plane={NAMESPACE_PATCH}",
    )
    cluster.run("talosctl", "config", "endpoint", address)
    (image, *_) = cloud.images.get_all(
        label_selector=f"os=talos,version={DEFAULT_TALOS_VERSION}", architecture="x86"
    )
    for role in ("controlplane", "worker"):
        cloud.servers.create(
            name=f"other-{role}",
            server_type=ServerType("cx33"),
            image=Image(image.id),
            location=location,
            user_data=(directory / f"{role}.yaml").read_text(),
            public_net=ServerCreatePublicNetwork(
                response.primary_ip if role == "controlplane" else None
            ),
        )
    eventually("the bootstrap", lambda: cluster.run("talosctl", "-n", address, "bootstrap") or True)
    eventually(
        "credentials",
        lambda: cluster.run("talosctl", "-n", address, "kubeconfig", "-f", "kubeconfig") or True,
    )
    eventually("all nodes", lambda: len(_objects(cluster.run, "nodes")) == 2)
    eventually("the inventory", lambda: NAMESPACE_KEY in inventory(partial(cluster.run, "kubectl")))
    cluster.fill()
    return cluster


def by_another_stack(lab: Lab, directory: Path) -> OldCluster:
    """A cluster with Hetzner's controllers, a load balancer and a volume."""
    project = directory / "project"
    project.mkdir()
    stack = make_stack(lab, project, "former", controlPlanes="1", workers="1")
    enable_addons(stack, *ADD_ONS)
    stack.up()
    # Most owners have used the helm command.
    stack.helm("upgrade", "-n=kube-system", "cilium", str(CHARTS / "cilium"), "--reuse-values")
    cluster = OldCluster(lab, directory, "former-")
    for file in (cluster.talosconfig, cluster.kubeconfig):
        file.write_text(stack.outputs()[file.name])
    cluster.add_ons = ADD_ONS
    cluster.fill(*_STORE)
    eventually(
        "a load balancer and a volume",
        lambda: [*_attachments(stack).values()] == ["former-worker-1"] * 2,
    )
    return cluster


@pytest.fixture(params=[by_talosctl, by_another_stack] if SOAK else [by_talosctl])
def old(request: pytest.FixtureRequest, lab: Lab, tmp_path: Path) -> OldCluster:
    return request.param(lab, tmp_path)


def _move_in(stack, directory, *arguments):
    command = [sys.executable, "-m", "oxide_components.commands", "move-in", *arguments]
    return subprocess.run(
        command, cwd=directory, env=stack.env, capture_output=True, text=True, check=False
    )


def _check_machine_configs_as_source(stack, old):
    """Only a control plane's config, with an address, can replace the talosconfig."""
    move_in = partial(_move_in, stack, old.directory)
    secrets = old.directory / "secrets.yaml"

    assert "use the config of a control plane" in move_in("worker.yaml").stderr
    assert "with --node" in move_in("controlplane.yaml").stderr
    assert not secrets.exists()

    process = move_in("controlplane.yaml", f"--node={old.address}")
    assert process.returncode == 0, process.stderr
    assert secrets.read_text() == (stack.project / "secrets.yaml").read_text()


def test_a_cluster_moves_in_with_all_its_objects(
    lab: Lab, new_stack: Callable[..., Stack], old: OldCluster
) -> None:
    kept = _objects(old.run, KEPT)
    stack = new_stack(f"{old.prefix}new", controlPlanes="1", workers="1")
    cloud = _attachments(stack)

    process = _move_in(stack, stack.project, old.talosconfig)
    assert process.returncode == 0, process.stderr
    saved = [stack.project / "secrets.yaml", *stack.project.glob("*.db")]
    assert [file.stat().st_mode & 0o777 for file in saved] == [0o600, 0o600]
    if old.address:
        _check_machine_configs_as_source(stack, old)
    assert run_shell(lab, stack.project, process.stdout).returncode == 0
    if old.add_ons:
        # Their official charts are not available everywhere.
        stack.unset("addons")
        enable_addons(stack, *old.add_ons)

    refused = stack.run("preview")
    assert refused.code != 0
    assert f"taken from a cluster that is still running: {old.prefix}" in refused.text
    assert TRACEBACK not in refused.text
    old.switch_off()
    stack.up()

    assert len(stack.consistent_nodes()) == 2
    assert stack.reported_releases() == []
    restored = _objects(lambda *words: stack.kubectl(*words[1:]), KEPT)
    assert {key: restored.get(key) for key in kept} == kept
    # A manual upgrade prunes what the inventory lists and the new machine configs lack.
    assert NAMESPACE_KEY not in inventory(stack.kubectl)
    # Restart the pods, because restored Pod objects would look the same in a cluster that runs
    # nothing.
    stack.kubectl("rollout", "restart", f"deployment/{APPLICATION}")
    stack.kubectl("rollout", "status", f"deployment/{APPLICATION}", "--timeout=180s")

    def serves() -> bool:
        assert _attachments(stack) == dict.fromkeys(cloud, f"{stack.name}-worker-1")
        return True

    eventually("what Hetzner has of it serves the new worker", serves)
    for key in ("secretsFile", "restoreFrom", "movedFrom"):
        stack.unset(f"backup.{key}")
    assert stack.up().changes == {}
    stack.discard()


def _attachments(stack: Stack) -> Mapping[str, str]:
    """Load balancers and volumes of pods by id, with the name of the server that each serves."""
    cloud = stack.cloud
    names = {server.id: server.name for server in cloud.servers.get_all()}
    balancers = {
        f"load balancer {balancer.id}": " ".join(
            names[target.server.id] for target in balancer.targets
        )
        for balancer in cloud.load_balancers.get_all()
    }
    volumes = {
        f"volume {volume.id}": names[volume.server.id] if volume.server else ""
        for volume in cloud.volumes.get_all()
    }
    return balancers | volumes


def _objects(run: Callable[..., str], kinds: str) -> Mapping[tuple[str, str, str], Any]:
    """IDs of the objects outside of kube-system, whose workloads Oxide now manages."""
    items = json.loads(run("kubectl", "get", kinds, "-A", "-o", "json"))["items"]
    return {
        (
            resource["kind"],
            resource["metadata"].get("namespace", ""),
            resource["metadata"]["name"],
        ): resource["metadata"]["uid"]
        for resource in items
        if resource["metadata"].get("namespace") != "kube-system"
    }
