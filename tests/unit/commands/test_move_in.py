"""The report on a cluster before its migration, and the files that are saved from it."""

import traceback
from pathlib import Path
from typing import Any, cast

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.commands import move_in
from oxide_components.commands.move_in import Difference, differences, problems
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from oxide_components.common.formats import go_yaml
from oxide_components.errors import OxideError

SINCE_1_14 = """
kind: KubeNetworkConfig
podSubnets: [10.244.0.0/16]
serviceSubnets: [10.96.0.0/12]
"""
BEFORE_1_14 = """
machine: {type: controlplane}
cluster: {network: {podSubnets: [10.0.128.0/17, "fd00::/56"], serviceSubnets: [10.0.96.0/19]}}
"""


def _named(*names: str, **spec: Any) -> list[dict[str, Any]]:
    return [{"metadata": {"name": name}, "spec": spec} for name in names]


def _volume(driver: str, location: str) -> dict[str, Any]:
    terms = [{"matchExpressions": [{"key": "csi.hetzner.cloud/location", "values": [location]}]}]
    affinity = {"required": {"nodeSelectorTerms": terms}}
    return {"spec": {"csi": {"driver": driver}, "nodeAffinity": affinity}}


def _compared(
    config: str, server: str, talos: str = "v1.13.9", kubelet: str = "v1.35.4", **objects: Any
) -> tuple[list[Difference], dict[str, str]]:
    class Api(KubernetesApi):
        def __init__(self) -> None:
            """Take no credentials."""

        def items(self, path: str) -> list[dict[str, Any]]:
            return cast(list[dict[str, Any]], objects.get(path.rpartition("/")[2], []))

    info = {"osImage": f"Talos ({talos})", "kubeletVersion": kubelet}
    node = KubeNode({"status": {"nodeInfo": info}})
    comparison = differences(Api(), node, go_yaml.load_all(config), server)
    rows = list(comparison)
    return rows, {key: value for row in rows for key, value in row.settings.items()}


def test_a_default_talos_cluster_keeps_its_cidrs_and_versions() -> None:
    rows, settings = _compared(
        SINCE_1_14, "https://192.0.2.1:6443", daemonsets=_named("kube-flannel", "kube-proxy")
    )
    assert settings == {
        "podCidr": "10.244.0.0/16",
        "serviceCidr": "10.96.0.0/12",
        "talosVersion": "v1.13.9",
        "kubernetesVersion": "1.35.4",
    }
    assert problems(settings) == ()
    assert ("network", "Flannel", "Cilium; Flannel is removed") in [row[:3] for row in rows]


def test_hetzner_volumes_and_load_balancers_set_add_ons_and_location() -> None:
    rows, settings = _compared(
        BEFORE_1_14,
        "https://api.example.com:6443",
        daemonsets=_named("cilium", "hcloud-cloud-controller-manager"),
        services=_named("web", type="LoadBalancer"),
        persistentvolumes=[
            _volume("csi.hetzner.cloud", "hel1"),
            {"spec": {"csi": {"driver": "driver.longhorn.io"}}},
        ],
    )
    assert settings.items() >= {
        ("podCidr", "10.0.128.0/17"),
        ("addons.cloudController", "true"),
        ("addons.csi", "true"),
        ("location", "hel1"),
        ("apiHostname", "api.example.com"),
    }
    new_by_old = {row.old: row.new for row in rows}
    assert "lost" in new_by_old["1 of driver.longhorn.io"]
    assert "same Hetzner project" in new_by_old["1 Services"]
    assert "IPv4 only" in new_by_old["10.0.128.0/17, fd00::/56"]


def test_the_extensions_of_all_nodes_are_listed() -> None:
    plain = {"annotations": {"extensions.talos.dev/schematic": "a" * 64}}
    worker = {
        "labels": {"extensions.talos.dev/iscsi-tools": "v0.2.0", "tier": "storage"},
        "annotations": {"extensions.talos.dev/modules.dep": "6.18", "extensions.talos.dev/zfs": ""},
    }

    def listed(*nodes: dict[str, Any]) -> list[str]:
        objects = [{"metadata": metadata} for metadata in nodes]
        rows, _ = _compared(SINCE_1_14, "https://192.0.2.1:6443", nodes=objects)
        return [row.old for row in rows if row.subject == "extensions"]

    assert listed(plain) == []
    assert listed(plain, worker) == ["iscsi-tools, zfs"]


def test_an_unsupported_kubernetes_version_is_reported_as_a_problem() -> None:
    _, settings = _compared(
        SINCE_1_14, "https://192.0.2.1:6443", talos="v1.10.1", kubelet="v1.28.2"
    )
    assert settings["talosVersion"] == DEFAULT_TALOS_VERSION
    of_talos, of_cilium = problems(settings)
    assert "1.28.2" in of_talos
    assert "not with 1.28" in of_cilium


def test_a_different_secrets_file_is_never_overwritten(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    move_in._keep_secrets("one")
    move_in._keep_secrets("one")
    with pytest.raises(OxideError, match=r"secrets\.yaml already exists") as refused:
        move_in._keep_secrets("two")
    assert "two" not in str(refused.value)
    assert move_in.SECRETS.read_text() == "one"
    assert move_in.SECRETS.stat().st_mode & 0o777 == 0o600


def test_the_error_for_a_broken_machine_config_does_not_quote_it(tmp_path):
    file = tmp_path / "controlplane.yaml"
    file.write_text("machine: {token: planted: [")

    with pytest.raises(OxideError, match="cannot be read, because line 1") as caught:
        move_in._read(str(file))

    assert "planted" not in "".join(traceback.format_exception(caught.value))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_a_talosconfig_is_read_as_windows_saves_it(tmp_path, encoding):
    lines = ["# Schl\u00fcssel", "context: old", "contexts: {old: {endpoints: [192.0.2.1]}}"]
    file = tmp_path / "talosconfig"
    file.write_text("\n".join(lines), encoding, newline="\r\n")

    talosconfig, _, endpoints = move_in._read(str(file))

    assert talosconfig.splitlines()[1:] == lines[1:]
    assert endpoints == ["192.0.2.1"]


@pytest.mark.parametrize(("space", "cause"), [("\t", "tab"), ("\u00a0\u00a0", "break")])
@pytest.mark.parametrize("text", ["context: old\ncontexts:\n{}old: planted", "\nmachine:\n{}a: b"])
def test_a_wrong_indentation_gets_its_line_and_cause(tmp_path, text, space, cause):
    file = tmp_path / "config"
    file.write_text(text.format(space))

    with pytest.raises(OxideError, match=f"because line 3 .*{cause}") as caught:
        move_in._read(str(file))

    assert "planted" not in str(caught.value)


def test_a_kubeconfig_is_not_taken_for_a_talosconfig(tmp_path):
    file = tmp_path / "kubeconfig"
    file.write_text("kind: Config\ncontexts: [{name: old}]\n")

    with pytest.raises(OxideError, match="is neither a talosconfig nor"):
        move_in._read(str(file))


def test_a_kubernetes_version_that_the_default_cilium_rejects_is_reported():
    (problem,) = problems({"talosVersion": "v1.13.9", "kubernetesVersion": "1.32.4"})

    assert "set cilium.version to 1.19" in problem
