"""Oxide's handling of Talos 1.14's documents, compared with the real talosctl."""

import subprocess
from pathlib import Path
from typing import Any

import pytest

from lab import paths
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.machine_config import config_validation
from oxide_components.cluster.machine_config.config_diff import changed_keys, documents_by_name
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at
from oxide_components.settings.patches.newer_documents import split_patches, with_documents
from oxide_components.settings.patches.translation import translated_patches
from tests.lab.helpers.validated_identity import Stack, stack
from tests.support.patch_settings import OLDER_TALOS, document, patches
from tests.support.translated_documents import CONTROL_PLANE, TRANSLATED, WEBHOOK

__all__ = ["stack"]

DELETE = {"$patch": "delete"}
OWN = {"talos.diskEncryption": True, "talos.workloadIsolation": True, "talos.filesystemTrim": True}


def _pod(name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": name}]}}


def _volume(**fields: Any) -> dict[str, Any]:
    return document("VolumeConfig", name="EPHEMERAL", **fields)


def _key(slot: int) -> dict[str, Any]:
    return {"slot": slot, "static": {"passphrase": f"key-{slot}"}}


SEQUENCE = [
    document("SysctlConfig", params={"a": "1", "b": "2", "c": "3"}),
    document("SysctlConfig", params={"a": "4", "b": DELETE, "c": "", "d": "5"}),
    document("KernelModuleConfig", name="one", parameters=["a=1"]),
    document("KernelModuleConfig", name="two"),
    document("KernelModuleConfig", name="one", parameters=["b=2"]),
    document("KernelModuleConfig", name="two", **DELETE),
    document("KernelModuleConfig", name="absent", **DELETE),
    document("KubeStaticPodConfig", name="web", pod=_pod("first")),
    document("KubeStaticPodConfig", name="web", pod=_pod("second")),
    document("SecurityProfileConfig", workloadIsolation=True),
    document("SecurityProfileConfig", workloadIsolation=False),
    _volume(encryption={"provider": "luks2", "keys": [_key(0), _key(1)]}),
    _volume(encryption={"allowDiscards": True, "keys": [_key(2)]}),
    _volume(provisioning={"maxSize": "20GB"}),
    document("ResolverConfig", searchDomains={"domains": ["a.example"]}),
    document(
        "ResolverConfig",
        searchDomains={"domains": ["b.example"]},
        nameservers=[{"address": "192.0.2.1", "protocol": "DoT", "tlsServerName": "a"}],
    ),
    document("ResolverConfig", nameservers=[{"address": "192.0.2.2"}]),
    document("ResolverConfig", nameservers=[{"address": "192.0.2.1", **DELETE}]),
]


def _talosctl(*args: str) -> str:
    process = subprocess.run([paths.BIN / "talosctl", *args], capture_output=True, text=True)
    assert process.returncode == 0, process.stderr
    return process.stdout


def test_documents_are_merged_as_talosctl_merges_them(tmp_path: Path) -> None:
    base = tmp_path / "base.yaml"
    base.write_text("version: v1alpha1\nmachine:\n    type: worker\n")

    texts = [go_yaml.dump(patch) for patch in SEQUENCE]
    older, newer = split_patches(texts)

    assert len(older) == 2
    assert changed_keys(with_documents(_patched(base, older), newer), _patched(base, texts)) == []


def _generated(file: Path, contract: str) -> Path:
    options = f"--talos-version={contract}", "--output-types=controlplane", f"--output={file}"
    _talosctl("gen", "config", "a", "https://a:6443", *options)
    return file


def _patched(base: Path, texts: list[str]) -> str:
    return _talosctl("machineconfig", "patch", str(base), *(f"-p={text}" for text in texts))


@pytest.fixture(scope="module")
def old_config(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return _generated(tmp_path_factory.mktemp("old") / "config.yaml", "v1.13")


@pytest.mark.parametrize(("new", "old"), TRANSLATED)
def test_both_forms_of_a_patch_give_the_same_config(old_config: Path, new: Any, old: Any) -> None:
    translation = translated_patches([go_yaml.dump(new)])

    assert _patched(old_config, translation) == _patched(old_config, [go_yaml.dump(old)])


def test_translations_have_the_effect_that_talos_gives_the_documents(
    old_config: Path, tmp_path: Path
) -> None:
    plugin = document("KubeAdmissionControlConfig", name="PodSecurity")
    documents = [
        document("KubeletConfig", config={"a": ["1"], "b": 1}, extraArgs={"v": ["1"], "w": "1"}),
        document("KubeletConfig", config={"a": ["2"], "b": DELETE}, extraArgs={"v": ["2"]}),
        document("KubeNodeConfig", taints={CONTROL_PLANE: "PreferNoSchedule", "a": "NoSchedule"}),
        document("KubeNodeConfig", taints={CONTROL_PLANE: DELETE}),
        document("KubeCredentialProviderConfig", configuration={"providers": [{"name": "a"}]}),
        document("KubeCredentialProviderConfig", configuration={"providers": [{"name": "b"}]}),
        document("KubeAuditPolicyConfig", configuration={"rules": [{"level": "None"}]}),
        document("KubeTalosAPIAccessConfig", allowedRoles=["os:admin"]),
        document("KubeTalosAPIAccessConfig", **DELETE),
        document("KubeTalosAPIAccessConfig", allowedRoles=["os:reader"]),
        {**plugin, **DELETE},
        {**plugin, **DELETE},
        {**plugin, "configuration": {"exemptions": {"namespaces": ["kube-system"]}}},
        {**plugin, "configuration": {"exemptions": {"namespaces": ["a"]}}},
        document("KubeAuthorizerConfig", name="rbac", **DELETE),
        document("KubeAuthorizerConfig", **WEBHOOK),
        document("KubeAuthorizerConfig", name="rbac", type="RBAC"),
        document("KubeAuthorizerConfig", name="hook", webhook={"failurePolicy": "Deny"}),
        document("DiscoveryServiceConfig", name="own", endpoint="https://a.example/"),
    ]
    texts = [*map(go_yaml.dump, documents)]

    native = documents_by_name(_patched(_generated(tmp_path / "new.yaml", "v1.14"), texts))
    translated = documents_by_name(_patched(old_config, translated_patches(texts)))

    for new, old in {
        "KubeletConfig.config": "machine.kubelet.extraConfig",
        "KubeletConfig.extraArgs": "machine.kubelet.extraArgs",
        "KubeNodeConfig.taints": "machine.nodeTaints",
        "KubeCredentialProviderConfig.configuration": "machine.kubelet.credentialProviderConfig",
        "KubeAuditPolicyConfig.configuration": "cluster.apiServer.auditPolicy",
        "KubeTalosAPIAccessConfig.allowedRoles": "machine.features.kubernetesTalosAPIAccess.allowedRoles",
    }.items():
        assert value_at(native, new)
        assert value_at(translated[""], old) == value_at(native, new)
    for kind, key in {
        "KubeAdmissionControlConfig": "admissionControl",
        "KubeAuthorizerConfig": "authorizationConfig",
    }.items():
        entries = [document(kind, **entry) for entry in translated[""]["cluster"]["apiServer"][key]]
        assert entries == [entry for entry in native.values() if entry.get("kind") == kind]
    for name in ("DiscoveryServiceConfig/default", "DiscoveryServiceConfig/own"):
        assert translated[name] == native[name]
    assert "discovery" not in translated[""]["cluster"]


def test_talos_accepts_the_translations_for_both_roles(stack: Stack) -> None:
    documents = [new for new, _ in TRANSLATED if "labels" not in new]
    for name in "ab":
        documents.append(document("DiscoveryServiceConfig", name=name, endpoint=f"https://{name}/"))

    assert "validate" in stack.up(patches(*documents))


def test_an_error_of_talosctl_names_the_field_that_the_user_wrote(stack: Stack) -> None:
    rejection = stack.rejection(patches(document("KubeNodeConfig", labels={"a": DELETE})))

    assert "deletes KubeNodeConfig.labels.a, which does not exist" in rejection


def test_talos_accepts_the_documents_of_the_settings_and_of_patches(stack: Stack) -> None:
    assert "validate" in stack.up(OWN | patches(*SEQUENCE[:7]))


def test_talosctl_validates_a_kind_that_is_unknown_to_oxide(stack: Stack) -> None:
    assert "not registered" in stack.rejection(patches(document("SysctlsConfig")))


def test_an_unknown_kind_requires_a_talosctl_of_the_clusters_minor_version(
    stack: Stack, monkeypatch: pytest.MonkeyPatch
) -> None:
    # To Oxide, this kind now is one of a later Talos.
    monkeypatch.setattr(config_validation, "NEWER_KINDS", ())
    stack.up(patches(SEQUENCE[0]))
    monkeypatch.setattr(Talosctl, "client_version", lambda _: "v1.16.0")

    assert "; use talosctl v1.15" in stack.rejection(patches(SEQUENCE[2]))


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_a_downgrade_to_1_13_is_rejected_with_newer_documents(
    stack: Stack, is_of_earlier_release: bool
) -> None:
    settings = OWN | patches(SEQUENCE[0])
    if is_of_earlier_release:
        stack.created_by_earlier_release({})
    else:
        stack.up(settings)

    message = stack.rejection(settings | OLDER_TALOS)

    assert "talos.patches.all[0] kind: SysctlConfig needs Talos 1.14" in message
    for setting in ("talos.workloadIsolation", "talos.filesystemTrim"):
        assert f"`pulumi config set --path '{setting}' false`" in message
    stack.up(dict.fromkeys(OWN, False) | {"talos.diskEncryption": True} | OLDER_TALOS)
