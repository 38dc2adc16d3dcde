"""Real nodes with the settings of a new project, and with documents of Talos 1.14."""

import base64
import json
import sys
from pathlib import Path

import pytest
import yaml
from cryptography import x509

from lab import paths
from lab.instance import Lab
from tests.lab.helpers.addons import ADDON_SETTINGS, objects
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.real_nodes import (
    APPLICATION,
    MOCK_PORT,
    ROUTER,
    at_routers,
    deployment,
    is_service_reachable,
    make_real_stack,
    needs_real_nodes,
    real_lab,
)
from tests.lab.helpers.stacks import Stack, run_shell
from tests.support.patch_settings import document

__all__ = ["real_lab"]

pytestmark = needs_real_nodes

CONTROL_PLANE = ("-n", "10.0.0.11")
PRIVATE = "registry.invalid"

REGISTRY = """
import http.server, sys

class Registry(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self):
        given = self.headers["Authorization"]
        with open(sys.argv[2], "a") as log:
            print(given, file=log)
        self.send_response(404 if given else 401)
        self.send_header("WWW-Authenticate", 'Basic realm="mock"')
        self.end_headers()
    do_GET = do_HEAD

http.server.HTTPServer(("", int(sys.argv[1])), Registry).serve_forever()
"""
"""A registry without images, which asks for credentials and logs them."""


@pytest.fixture(scope="module")
def stack(real_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """A control plane and a worker. The nodes use this machine's kernel for WireGuard."""
    settings = {"talos.signedKubeletCertificates": "true"}
    template = yaml.safe_load((paths.ROOT / "template" / "Pulumi.yaml").read_text())
    for addon in (key for key in template["config"] if key.startswith("addons.")):
        settings[f"{addon}.chart"] = ADDON_SETTINGS[addon.removeprefix("addons.")]["chart"]
    stack = make_real_stack(real_lab, tmp_path_factory.mktemp("project-real"), **settings)
    stack.apply(*APPLICATION)
    return stack


def _boots(stack: Stack) -> list[str]:
    return [node["status"]["nodeInfo"]["bootID"] for node in stack.nodes().values()]


def test_the_nodes_run_with_the_documents_of_the_settings(stack: Stack) -> None:
    config = stack.talosctl(*CONTROL_PLANE, "get", "machineconfig", "v1alpha1", "-o", "yaml")

    assert stack.consistent_nodes() == ["real-cp-1", "real-worker-1"]
    for text in ("luks2", "allowDiscards: true", "workloadIsolation: true", "interval: 168h"):
        assert text in config


def test_kubelets_serve_with_certificates_of_the_clusters_ca(stack: Stack) -> None:
    (root,) = (
        config_map["data"]["ca.crt"]
        for config_map in objects(stack, "configmaps")
        if (config_map["metadata"]["namespace"], config_map["metadata"]["name"])
        == ("default", "kube-root-ca.crt")
    )
    for node in stack.nodes().values():
        (address,) = (
            a["address"] for a in node["status"]["addresses"] if a["type"] == "InternalIP"
        )
        file = ("-n", address, "read", "/var/lib/kubelet/pki/kubelet-server-current.pem")
        served = eventually("a certificate", lambda file=file: stack.talosctl(*file))

        certificate = x509.load_pem_x509_certificate(served.encode())
        certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(root.encode()))


def test_the_default_storage_class_is_the_encrypted_one(stack: Stack) -> None:
    default = "storageclass.kubernetes.io/is-default-class"
    classes = [storage_class["metadata"] for storage_class in objects(stack, "storageclasses")]

    assert [
        metadata["name"]
        for metadata in classes
        if metadata.get("annotations", {}).get(default) == "true"
    ] == ["hcloud-volumes-encrypted"]


def test_a_pod_reaches_another_by_a_service(stack: Stack) -> None:
    assert is_service_reachable(stack)


def test_changed_documents_restart_no_node(stack: Stack, tmp_path: Path) -> None:
    boots = _boots(stack)
    host = f"{ROUTER}:{MOCK_PORT}"
    login = document("RegistryAuthConfig", name=host, username="robot", password="planted")
    (tmp_path / "registry.yaml").write_text(json.dumps(login))
    spec = {"containers": [{"name": "static", "image": "lab/box:1"}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "static"}, "spec": spec}
    patches = [
        document("EtcFileConfig", name="motd", mode=0o644, contents="hello"),
        document("KubeStaticPodConfig", name="static", pod=pod),
        document("RegistryMirrorConfig", name=PRIVATE, endpoints=[{"url": f"http://{host}"}]),
    ]
    stack.set_all({f"talos.patches.all[{n}]": json.dumps(patch) for n, patch in enumerate(patches)})
    command = f"pulumi config set --secret --path 'talos.patches.all[3]' < {tmp_path}/registry.yaml"
    assert run_shell(stack.lab, stack.project, command).returncode == 0
    stack.up()

    assert _boots(stack) == boots
    assert is_service_reachable(stack)
    pods = [pod for pod in objects(stack, "pods") if pod["metadata"]["namespace"] == "default"]
    statuses = [status for pod in pods for status in pod["status"].get("containerStatuses", ())]
    assert {status["restartCount"] for status in statuses} == {0}


def test_documents_of_1_14_take_effect(stack: Stack) -> None:
    assert stack.talosctl(*CONTROL_PLANE, "read", "/etc/motd").strip() == "hello"
    eventually("the static pod", lambda: stack.kubectl("get", "pod", "static-real-worker-1"), 60)


def test_a_pull_has_the_credentials_of_the_registry(stack: Stack, tmp_path: Path) -> None:
    private = json.dumps(deployment("private")).replace("lab/box:1", f"{PRIVATE}/app:1")
    expected = f"Basic {base64.b64encode(b'robot:planted').decode()}"
    log = tmp_path / "log"
    with at_routers(stack.lab, sys.executable, "-c", REGISTRY, str(MOCK_PORT), str(log)):
        stack.apply(json.loads(private))

        eventually("a pull with the credentials", lambda: expected in log.read_text(), 60)


def test_a_refresh_finds_no_drift(stack: Stack) -> None:
    stack.ok("refresh", "--yes")

    assert stack.planned() == {}
