"""Machine configs checked by Talos itself, with `talosctl validate --mode cloud`."""

import json
import os
import random
import subprocess
from base64 import b64decode
from pathlib import Path

import pytest
import yaml
from cryptography import x509

from lab import paths
from oxide_components.clients.kubernetes.kubeconfig import external_kubeconfig
from oxide_components.cluster.machine_config.config_diff import load_documents
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION
from oxide_components.components.machine_config.documents import to_patch
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support import GOLDEN
from tests.support.ambiguous_yaml import AMBIGUOUS_STRINGS
from tests.support.kubeconfigs import CONTROL_PLANES, RAW
from tests.support.recipes import blocks, settings_of


@pytest.fixture(scope="module", params=["", "private-"], ids=["public", "private"])
def generated(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Configs that talosctl generates with the golden documents as patches."""
    directory = tmp_path_factory.mktemp("configs")
    _talosctl(
        "gen",
        "config",
        "demo",
        "https://api.demo.internal:6443",
        f"--output-dir={directory}",
        "--talos-version=v1.13",
        f"--kubernetes-version={DEFAULT_KUBERNETES_VERSION}",
        "--with-docs=false",
        "--with-examples=false",
        f"--config-patch-control-plane=@{GOLDEN / f'machine-config-{request.param}control-plane.yaml'}",
        f"--config-patch-worker=@{GOLDEN / f'machine-config-{request.param}worker.yaml'}",
    )
    return directory


@pytest.mark.parametrize("role", ["controlplane", "worker"])
def test_talos_accepts_the_documents_of_every_role(generated: Path, role: str) -> None:
    file = generated / f"{role}.yaml"

    assert "is valid for cloud mode" in _talosctl("validate", "--mode=cloud", f"--config={file}")


def test_the_defaults_on_the_security_page_are_those_of_the_configs(generated: Path) -> None:
    plane, worker = (
        next(yaml.safe_load_all((generated / f"{role}.yaml").read_text()))
        for role in ("controlplane", "worker")
    )
    api_server = plane["cluster"]["apiServer"]
    (pod_security,) = (plugin["configuration"] for plugin in api_server["admissionControl"])

    assert pod_security["defaults"]["enforce"] == "baseline"
    assert pod_security["exemptions"]["namespaces"] == ["kube-system"]
    assert api_server["auditPolicy"]["rules"] == [{"level": "Metadata"}]
    assert plane["cluster"]["secretboxEncryptionSecret"]
    assert worker["machine"]["kubelet"]["defaultRuntimeSeccompProfileEnabled"]
    assert worker["cluster"]["discovery"]["enabled"]
    for section in ("machine", "cluster"):
        assert worker[section]["token"]
        assert not worker[section]["ca"]["key"]
        ca = x509.load_pem_x509_certificate(b64decode(plane[section]["ca"]["crt"]))
        assert (ca.not_valid_after_utc - ca.not_valid_before_utc).days == 3650


def test_talos_accepts_the_patches_of_all_recipes_together(generated: Path, tmp_path: Path) -> None:
    patches = []
    for recipe in blocks("yaml"):
        (block,) = recipe.values
        wanted = ClusterConfig.parse(settings_of(block)).talos.patches
        patches += [*wanted.all, *wanted.control_planes]
        if "apiVersion: v1alpha1" in block and not settings_of(block):
            patches.append(block)
    (tmp_path / "patches.yaml").write_text("\n---\n".join(patches))
    patched = tmp_path / "patched.yaml"

    _talosctl(
        "machineconfig",
        "patch",
        str(generated / "controlplane.yaml"),
        f"--patch=@{tmp_path / 'patches.yaml'}",
        f"--output={patched}",
    )

    assert "oidc-issuer-url" in patched.read_text()
    assert "is valid for cloud mode" in _talosctl("validate", "--mode=cloud", f"--config={patched}")


def test_talos_reads_ambiguous_strings_unchanged(generated: Path) -> None:
    """
    In untyped fields, such as a worker's taint value, the Talos parser decides the type of an
    unquoted string.
    """
    draw = random.Random(20261220)  # noqa: S311
    drawn = {
        "".join(draw.choices("0178xobXBeEfTZn_.+-: ~", k=draw.randint(1, 7))) for _ in range(600)
    }
    texts = {text: text for text in sorted({*drawn, *AMBIGUOUS_STRINGS})}

    main = load_documents(
        _patched(generated, to_patch([{"machine": {"kubelet": {"extraConfig": texts}}}]))
    )[0]

    extra_config = main["machine"]["kubelet"]["extraConfig"]
    assert {text: extra_config.get(text) for text in texts} == texts


def test_quoting_typed_string_fields_does_not_change_the_machine_config(
    generated: Path,
) -> None:
    """A new config of an autoscaled pool would replace all its nodes."""
    node = {"nodeLabels": {"release": "1e3", "08": "1:30"}, "nodeAnnotations": {"a": "0o17"}}
    files = {"files": [{"path": "/var/a", "op": "create", "permissions": 0o644, "content": "1e3"}]}
    documents = [{"machine": {**node, **files, "sysctls": {"net.core.somaxconn": "0x_1"}}}]

    released = yaml.safe_dump_all(documents, sort_keys=True, default_flow_style=False)

    assert released != to_patch(documents)
    assert _patched(generated, released) == _patched(generated, to_patch(documents))


def test_kubectl_reads_ambiguous_cluster_names_unchanged(tmp_path: Path) -> None:
    for name in ("4e21", "0x1", "08", "y", "on", "1-30"):
        (tmp_path / "kubeconfig").write_text(external_kubeconfig(RAW, name, CONTROL_PLANES, None))
        contexts = subprocess.run(
            [
                paths.BIN / "kubectl",
                f"--kubeconfig={tmp_path / 'kubeconfig'}",
                "config",
                "view",
                "-o=json",
            ],
            capture_output=True,
            check=True,
        )
        assert name in [cluster["name"] for cluster in json.loads(contexts.stdout)["clusters"]]


def test_talosctl_rejects_an_unknown_document(generated: Path, tmp_path: Path) -> None:
    broken = tmp_path / "broken.yaml"
    broken.write_text((generated / "worker.yaml").read_text() + "\n---\nkind: NoSuchDocument\n")

    with pytest.raises(AssertionError, match="NoSuchDocument"):
        _talosctl("validate", "--mode=cloud", f"--config={broken}")


def _patched(generated: Path, patch: str) -> str:
    """The config of a worker with a patch, as Talos writes it."""
    file = generated / "patch.yaml"
    file.write_text(patch)
    return _talosctl("machineconfig", "patch", str(generated / "worker.yaml"), f"--patch=@{file}")


def _talosctl(*arguments: str) -> str:
    environment = {**os.environ, "PATH": f"{paths.BIN}{os.pathsep}{os.environ['PATH']}"}
    process = subprocess.run(
        ["talosctl", *arguments], env=environment, capture_output=True, text=True, check=False
    )
    assert process.returncode == 0, process.stdout + process.stderr
    return process.stdout + process.stderr
