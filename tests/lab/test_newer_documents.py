"""Oxide's handling of Talos 1.14's documents, compared with the real talosctl."""

import subprocess
from pathlib import Path
from typing import Any

import pytest

from lab import paths
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.newer_documents import split_patches, with_documents
from oxide_components.provider.machine_config import config_validation
from oxide_components.provider.machine_config.config_diff import changed_keys
from tests.support.patch_settings import OLDER_TALOS, document, patches
from tests.support.translated_documents import TRANSLATED

from .validated_identity import Stack, stack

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
    done = subprocess.run([paths.BIN / "talosctl", *args], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_documents_are_merged_as_talosctl_merges_them(tmp_path: Path) -> None:
    base = tmp_path / "base.yaml"
    base.write_text("version: v1alpha1\nmachine:\n    type: worker\n")

    def patched(texts: list[str]) -> str:
        return _talosctl("machineconfig", "patch", str(base), *(f"-p={one}" for one in texts))

    texts = [go_yaml.dump(one) for one in SEQUENCE]
    older, newer = split_patches(texts)

    assert len(older) == 2
    assert changed_keys(with_documents(patched(older), newer), patched(texts)) == []


def test_talos_accepts_each_printed_patch(stack: Stack) -> None:
    printed = [patch for _, patch in TRANSLATED if "discovery" not in patch.get("cluster", {})]
    # The deletion of Pod Security has to follow its change.
    printed.sort(key=lambda patch: "delete" in str(patch))

    assert "validate" in stack.up(patches(*printed, place="controlPlanes"))


def test_talos_accepts_the_documents_of_the_settings_and_of_patches(stack: Stack) -> None:
    assert "validate" in stack.up(OWN | patches(*SEQUENCE[:7]))


def test_talosctl_judges_a_kind_that_oxide_does_not_know(stack: Stack) -> None:
    assert "not registered" in stack.rejection(patches(document("SysctlsConfig")))


def test_a_talosctl_of_another_minor_does_not_judge_it(
    stack: Stack, monkeypatch: pytest.MonkeyPatch
) -> None:
    # To Oxide, this kind now is one of a later Talos.
    monkeypatch.setattr(config_validation, "NEWER_KINDS", ())
    stack.up(patches(SEQUENCE[0]))
    monkeypatch.setattr(Talosctl, "client_version", lambda _: "v1.15.0")

    assert "; use talosctl v1.14" in stack.rejection(patches(SEQUENCE[2]))


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_there_is_no_way_back_to_1_13_with_newer_documents(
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
