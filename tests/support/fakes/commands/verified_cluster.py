"""A cluster for `oxide verify` whose pods run nothing: their results are made up."""

import base64
import json
import re
from collections.abc import Callable
from http import HTTPStatus
from itertools import starmap
from pathlib import Path
from typing import Any

import pytest
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.locations import Location

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.commands.__main__ import main
from oxide_components.commands.survey.verify_leftovers import NAMESPACE_PATH
from oxide_components.commands.verify import billed, scripts
from tests.support.fakes.commands.surveyed_cluster import SurveyedCluster
from tests.support.fakes.nodes.scripted_talosctl import output

PODS = f"{NAMESPACE_PATH}/pods"
NO_RESPONSE = "137"


class VerifiedCluster(SurveyedCluster):
    def __init__(
        self,
        root: str,
        folder: Path,
        monkeypatch: pytest.MonkeyPatch,
        capsys: pytest.CaptureFixture[str],
    ) -> None:
        super().__init__(root, folder, monkeypatch, capsys)
        self.objects = self.kubernetes.objects
        self._base_request = KubernetesApi.request_to
        monkeypatch.setattr(KubernetesApi, "request_to", self._answer)
        monkeypatch.setattr(billed, "download", self._fetch)
        self.created: list[dict[str, Any]] = []
        self.probe: Callable[[str, str], str | None] = lambda _node, _name: None
        """Returns the exit code and output of a node's probe, if it is not the healthy one."""
        self.states: dict[str, dict[str, Any]] = {}
        """The container states of pods that are not healthy."""
        self.without_logs: set[str] = set()
        self.on_create: Callable[[str], None] = lambda _name: None
        self.record("CloudCleanup", "cleanup", network_id="7", subnets=[])
        self.outputs["join"]["name"] = "demo"
        for address, machine in self.talos.items():
            machine |= {
                "firmware": ["acpi", "efi"],
                "timestatus": {"node": {"synced": True, "syncDisabled": False}},
                "addresses": {"eth1/a": {"address": f"{address}/32", "linkName": "eth1"}},
                "links": {"eth1": {"mtu": 1450}},
                "volumestatus": {"STATE": {"phase": "ready"}, "EPHEMERAL": {"phase": "ready"}},
            }
            node = self.node(machine["name"])
            node["metadata"]["labels"] = {"csi.hetzner.cloud/location": "nbg1"}
            node["status"]["addresses"] = [{"type": "InternalIP", "address": address}]
            node["status"]["nodeInfo"]["systemUUID"] = f"planted-uuid-{address}"

    def enable_addons(self) -> None:
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        self.kubernetes.add(
            "/apis/storage.k8s.io/v1/storageclasses",
            {"metadata": {"name": "h", "annotations": default}, "provisioner": "csi.hetzner.cloud"},
        )
        for server in self.cloud.servers.get_all():
            self.node(server.name)["spec"]["providerID"] = f"hcloud://{server.id}"

    def schedule_backups(self, endpoint: str, created: str, **keys: str) -> None:
        env = {"CUSTOM_S3_ENDPOINT": endpoint, "AWS_REGION": "fsn1"}
        env |= {"BUCKET": "backups", "S3_PREFIX": "demo"}
        container = {
            "env": [{"name": name, "value": value} for name, value in env.items()],
            "envFrom": [{"secretRef": {"name": "keys"}}],
        }
        job = {"spec": {"template": {"spec": {"containers": [container]}}}}
        self.kubernetes.add(
            "/apis/batch/v1/namespaces/kube-system/cronjobs",
            {
                "metadata": {"name": "etcd-backup", "creationTimestamp": created},
                "spec": {"schedule": "0 3 * * *", "jobTemplate": job},
            },
        )
        data = {name: base64.b64encode(value.encode()).decode() for name, value in keys.items()}
        self.objects["/api/v1/namespaces/kube-system/secrets/keys"] = {"metadata": {}, "data": data}

    def add_volume(self, name: str, namespace: str, network: str = "7") -> None:
        labels = {"cluster": "demo", "network": network}
        labels |= {"pvc-namespace": namespace, "pvc-name": "oxide-verify"}
        self.cloud.volumes.create(10, name, labels=labels, location=Location("nbg1"))

    def add_balancer(self, name: str) -> Any:
        options = {"location": Location("nbg1"), "labels": {"hcloud-ccm/service-uid": "1"}}
        kind = LoadBalancerType(name="lb11")
        return self.cloud.load_balancers.create(name, kind, **options).load_balancer

    def verify_text(self, *options: str) -> tuple[int, str, str]:
        # Let the base class write the state and the responses of Talos.
        self.run("--help")
        code = main(["verify", *options])
        printed = self._capsys.readouterr()
        assert "planted" not in printed.out + printed.err
        return code, printed.out, printed.err

    def verify(self, *checks: str, options: tuple[str, ...] = ()) -> dict[str, str]:
        """Run only these checks. Return their status, summary and findings as text."""
        skip_flags = [f"--skip={check}" for check in billed.Check if check not in checks]
        code, text, errors = self.verify_text("--json", *skip_flags, *options)
        assert text, errors
        results = json.loads(text)["checks"]
        assert code == any(result["findings"] for result in results)
        assert NAMESPACE_PATH not in self.objects
        line = "\n{subject}: {problem} -> {next_step}"
        return {
            result["check"]: "{status}: {summary}".format_map(result)
            + "".join(map(line.format_map, result["findings"]))
            for result in results
            if result["check"] in checks
        }

    def _talos_responses(self, address: str, machine: dict[str, Any]) -> dict[str, str]:
        responses = super()._talos_responses(address, machine)
        responses["list"] = output(*machine.get("firmware", ()))
        for kind, specs in machine.items():
            if isinstance(specs, dict):
                responses[f"get {kind}"] = output(*starmap(_resource, specs.items()))
        return responses

    def _fetch(self, url: str, **_limits: float) -> bytes:
        assert url == "http://192.0.2.31/small"
        return b"oxide-verify\n"

    def _answer(
        self, server: str, method: str, url: str, body: Any = None, content_type: str = ""
    ) -> tuple[int, bytes]:
        if url.endswith("/log"):
            if url.split("/")[-2] in self.without_logs:
                return 500, b'{"message": "remote error: tls: internal error"}'
            return HTTPStatus.OK, b"oxide-verify\n"
        if method == "POST":
            self.created.append(body)
            self.on_create(body["metadata"]["name"])
            if url == PODS:
                body = {**body, "status": self._pod_status(body)}
            elif url.endswith("/services"):
                status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.31"}]}}
                body = {**body, "spec": {"clusterIP": "192.0.2.10"}, "status": status}
        return self._base_request(server, method, url, body, content_type)

    def _pod_status(self, pod: dict[str, Any]) -> dict[str, Any]:
        name = pod["metadata"]["name"]
        script = pod["spec"]["containers"][0]["command"][2]
        role, _, node = name.partition("-")
        lines = (
            f"{probe} {self.probe(node, probe) or _healthy(probe)}\n"
            for probe in re.findall(r"probe (\S+) \d", script)
        )
        message = scripts.checksum() if role == "read" else "".join(lines)
        ended = {"terminated": {"exitCode": 0, "message": message}}
        state = self.states.get(name, {"running": {}} if role == "server" else ended)
        return {"podIP": "192.0.2.20", "containerStatuses": [{"state": state}]}


def _resource(name: str, spec: dict[str, Any]) -> str:
    labels = {"talos.dev/user-volume": ""} if name.startswith("u-") else {}
    return "--- " + json.dumps({"metadata": {"id": name, "labels": labels}, "spec": spec})


def _healthy(probe: str) -> str:
    if probe.startswith("large."):
        return f"0 {scripts.checksum()}  -"
    return NO_RESPONSE if probe == "metadata" else "0"
