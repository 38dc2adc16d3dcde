"""The validation of machine configs in the checks of resources, with the real talosctl."""

import os
import re
import resource
import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from oxide_components.clients.talos import talosctl
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from oxide_components.common.formats import go_yaml
from oxide_components.components.assembly import resource_args
from oxide_components.errors import ConfigError
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.parsing.stack_file import StackFile
from tests.lab.helpers.validated_identity import Stack, identity_inputs, stack
from tests.support.fakes.pulumi.engine import Engine
from tests.support.patch_settings import (
    TAINT,
    TAINTS,
    WEB,
    document,
    exempt,
    inbound,
    outbound,
    patches,
)
from tests.support.recipes import blocks, settings_of
from tests.support.stack_values import pool, raw

__all__ = ["stack"]

ETCD = {"cluster": {"etcd": {"extraArgs": {"listen-metrics-urls": "http://0.0.0.0:2381"}}}}
API_ACCESS = {"machine": {"features": {"kubernetesTalosAPIAccess": {"enabled": True}}}}
NAME_SERVERS = {"machine": {"network": {"nameservers": ["192.0.2.53"]}}}
LABEL = {"machine": {"nodeLabels": {"example.com/a": "b"}}}
SYSCTL = {"machine": {"sysctls": {"vm.swappiness": "10"}}}
TYPO = {"machine": {"kublet": {}}}
DELETE = {"$patch": "delete"}
PRIVATE_WORKERS = {"network.publicNodes": "controlPlanes", "network.natGateway": "10.0.2.2"}
AUTOSCALED = {
    "workers": 0,
    "workerPools": [{"name": "burst", "autoscale": {"max": 2}}],
    "addons.cloudController": True,
}


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (
            patches(LABEL, ETCD, SYSCTL) | {"workerPools": [pool()]},
            "oxide:talos.patches.all[1]: Talos refuses the machine config of pools worker, extra: "
            "etcd config is only allowed on control plane machines; "
            "give this patch to control planes only (talos.patches.controlPlanes)",
        ),
        (patches(ETCD) | AUTOSCALED, "of pool burst: etcd config"),
        (
            {"workerPools": [pool(configPatches=[API_ACCESS])]},
            "oxide:workerPools[0].configPatches[0]: Talos refuses the machine config of pool extra",
        ),
        (patches(NAME_SERVERS) | PRIVATE_WORKERS, "in a ResolverConfig document instead"),
        (
            patches(document("KubeCoreDNSConfig", enabled=True)),
            "of pool worker: only allowed on control plane machines: [KubeCoreDNSConfig]",
        ),
        (patches({"machine": {"kublet": {}}}), "unknown keys found: machine.kublet"),
        (
            patches({"machine": {"kubelet": {"extraConfig": {"port": 1}}}}, place="workers"),
            'of pool worker: kubelet configuration field "port" can',
        ),
        (
            {"workerPools": [pool(taints=[TAINT], configPatches=[TAINTS])]},
            "a:NoSchedule is in the list already",
        ),
    ],
)
def test_a_new_cluster_is_rejected_with_the_patch_and_the_fix(
    stack: Stack, settings: dict[str, Any], message: str
) -> None:
    rejection = stack.rejection(settings)

    assert message in rejection
    assert rejection.count("oxide:") == 1


@pytest.mark.parametrize(
    "settings",
    [
        patches(ETCD, API_ACCESS, place="controlPlanes"),
        patches(ETCD) | {"workers": 0},
        patches(NAME_SERVERS),
        patches(document("HostnameConfig", auto="off")),
        patches({"machine": {"kubelet": {"nodeIP": {"validSubnets": ["10.0.1.0/24"]}}}}),
        patches(document("ResolverConfig", nameservers=[{"address": "192.0.2.53"}]))
        | PRIVATE_WORKERS,
        patches({"machine": {"features": {"hostDNS": {"resolveMemberNames": True}}}}),
        AUTOSCALED,
    ],
)
def test_the_suggested_fixes_pass(stack: Stack, settings: dict[str, Any]) -> None:
    assert "validate" in stack.up(settings)
    assert stack.warnings == []


def test_every_recipe_passes(stack: Stack) -> None:
    recipes = [settings_of(*recipe.values) for recipe in blocks("yaml")]
    with_patches = [values for values in recipes if "patches" in values.get("talos", "")]

    assert with_patches
    for values in with_patches:
        Engine(ClusterIdentity).up(
            {**identity_inputs(ClusterConfig.parse(values)), "detect_admin_cidrs": False}
        )
    assert stack.warnings == []


def test_only_new_and_changed_configs_are_validated(stack: Stack) -> None:
    settings = {"talosVersion": "v1.13.13", "workerPools": [pool()]}
    assert stack.up(settings).count("validate") == 3

    assert stack.up(settings) == []
    assert stack.up(settings | {"workers": 7, "workerServerType": "cx43"}) == []
    settings["workerPools"] = [pool(configPatches=[LABEL])]
    assert stack.up(settings) == ["gen", "validate"]
    assert stack.up(settings | {"talosVersion": "v1.14.8"}).count("validate") == 3


@pytest.mark.parametrize(
    "patch",
    [
        {
            "machine": {
                "logging": {"destinations": [{"endpoint": "hunter://a", "format": "hunter"}]}
            }
        },
        {"machine": {"nodeAnnotations": {"a": "b"}, "nodeLabels": {"a": "hunter two"}}},
        document(
            "UserVolumeConfig", name="a", provisioning={"diskSelector": {"match": "hunter ==="}}
        ),
        {"cluster": {"discovery": {"registries": {"service": {"endpoint": "a b://hunter@c"}}}}},
        "machine: {registries: {config: {a: {auth: {password: one, hunter}}}}}",
        {"machine": {"kubelet": {"disableManifestsDirectory": "hunter"}}},
    ],
)
@pytest.mark.parametrize("mappings", [(), ("talos.patches.all[0]",)], ids=["whole", "values"])
def test_no_value_of_a_secret_patch_is_shown(
    stack: Stack, patch: Any, mappings: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    file = replace(StackFile(), mappings=frozenset(mappings))
    monkeypatch.setattr(ClusterConfig, "parse", partial(ClusterConfig.parse, file=file))

    rejection = stack.rejection(patches(patch), ("talos",))

    assert "talos.patches.all[0]" in rejection
    assert "hunter" not in rejection


def test_a_plain_patch_is_not_masked(stack: Stack) -> None:
    plain = {"machine": {"kubelet": {"disableManifestsDirectory": "maybe"}}}
    settings = patches(plain) | {"workerPools": [pool(configPatches=[SYSCTL])]}

    rejection = stack.rejection(settings, ("workerPools",))

    assert "`maybe` into bool" in rejection
    assert "[secret]" not in rejection


def test_the_deletion_of_a_label_that_oxide_deletes_is_explained(stack: Stack) -> None:
    deletion = {"machine": {"nodeLabels": {NOT_A_LOAD_BALANCER_TARGET: DELETE}}}
    settings = patches(deletion, place="controlPlanes")

    rejection = stack.rejection(settings | {"workers": 0})

    assert f"deletes machine.nodeLabels.{NOT_A_LOAD_BALANCER_TARGET}, which does not" in rejection
    assert "remove the deletion" in rejection
    assert "Oxide already deletes it" in rejection
    stack.up(settings)


def test_all_errors_of_all_patches_are_reported_together(stack: Stack) -> None:
    deletions = {"nodeLabels": {"a": DELETE, "b": DELETE}, "files": [{"path": "/a", **DELETE}]}
    two_documents = go_yaml.dump_all([TYPO, document("ResolverConfig", nameserver=["a"])])

    rejection = stack.rejection(patches(two_documents, {"machine": deletions}, ETCD, TYPO))

    errors = [
        r"all\[0\].*machine.kublet",
        r"all\[0\].*nameserver",
        r"all\[1\].*nodeLabels.a, which does not exist",
        r"all\[1\].*nodeLabels.b, which does not exist",
        r"all\[1\].*an entry of machine.files, which does not exist",
        r"all\[2\].*etcd config is only allowed",
        r"all\[3\].*machine.kublet",
    ]
    assert [error for error in errors if not re.search(error, rejection)] == []
    assert rejection.count("oxide:") == len(errors)


@pytest.mark.usefixtures("stack")
def test_the_errors_of_talosctl_are_reported_with_those_of_oxide() -> None:
    hostname = {"machine": {"network": {"hostname": "a"}}}
    both = {"cluster": {"proxy": {"disabled": False}, "ectd": {}}}
    values = raw(patches(hostname, both, ETCD, "machine: [", "@a.yaml"))

    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(values, talos_check=resource_args.talos_problems)

    *own, typo, etcd = sorted(
        raised.value.problems, key=lambda line: ("Talos refuses" in line, line)
    )
    assert len(own) == 4
    assert "unknown keys found: cluster.ectd" in typo
    assert "etcd config is only allowed" in etcd


@pytest.mark.parametrize(
    "settings",
    [
        patches(ETCD) | AUTOSCALED,
        patches(exempt(namespaces=["kube-system"])),
        outbound(*WEB, "udp 123"),
        inbound("udp", "any"),
    ],
)
def test_an_invalid_setting_is_tolerated_only_if_the_cluster_already_has_it(
    stack: Stack, settings: dict[str, Any]
) -> None:
    stack.created_by_earlier_release(settings)
    stack.up(settings)
    stack.up(settings | patches(LABEL, place="workers"))

    stack.up({})
    assert "oxide:" in stack.rejection(settings)


def test_an_invalid_patch_that_an_earlier_release_may_have_applied_only_warns(stack: Stack) -> None:
    stack.created_by_earlier_release({})

    # No fixed worker can be running with this patch, but an empty autoscaled pool can have it.
    assert "pool worker" in stack.rejection(patches(ETCD))
    stack.up(patches(ETCD) | AUTOSCALED)
    assert ["pool burst: etcd config" in text for text in stack.warnings] == [True]


def test_talos_accepts_the_patch_of_its_cilium_guide(stack: Stack) -> None:
    guide = {"cluster": {"network": {"cni": {"name": "none"}}, "proxy": {"disabled": True}}}

    assert stack.up(patches(guide)).count("validate") == 2
    assert stack.warnings == []


def test_a_rejection_by_a_newer_talosctl_names_both_versions(stack: Stack) -> None:
    rejection = stack.rejection(patches(ETCD) | {"talosVersion": "v1.13.13"})

    assert "checked by talosctl v1.15" in rejection
    assert "use talosctl v1.13.13" in rejection


@pytest.mark.parametrize(
    "script", [None, "#!/bin/sh\necho Talos v1.13.0\n"], ids=["missing", "older"]
)
def test_without_a_suitable_talosctl_validation_is_deferred_to_a_later_run(
    stack: Stack, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, script: str | None
) -> None:
    stack.up({})
    (tmp_path / "other").mkdir()
    if script:
        Path(shutil.copy(tmp_path / "talosctl", tmp_path / "other")).write_text(script)
    monkeypatch.setenv("PATH", os.fspath(tmp_path / "other"))
    talosctl.client_problem.cache_clear()

    stack.up(patches(ETCD))
    assert ["were not validated: talosctl" in text for text in stack.warnings] == [True]

    monkeypatch.setenv("PATH", os.fspath(tmp_path))
    talosctl.client_problem.cache_clear()
    assert "etcd config is only allowed" in stack.rejection(patches(ETCD))


def test_many_patches_are_validated_with_the_open_files_that_macos_allows(stack: Stack) -> None:
    many = [
        document(
            "KubeletConfig", config={"maxPods": 90}, extraArgs={"v": "2"}, clusterDNS=["10.0.8.10"]
        )
        for _ in range(100)
    ]
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    # Of macOS' 256 files, 200 are left to the validation. Earlier tests of this process can have
    # any number open.
    already_open = len(os.listdir("/dev/fd"))
    resource.setrlimit(resource.RLIMIT_NOFILE, (already_open + 200, limits[1]))
    try:
        rejection = stack.rejection(patches(*many, ETCD))
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)

    assert "all[100]: Talos refuses the machine config of pool worker: etcd" in rejection


def test_the_advice_for_an_authentication_config_is_accepted(stack: Stack) -> None:
    path = "/var/authentication/config.yaml"
    content = "{apiVersion: apiserver.config.k8s.io/v1, kind: AuthenticationConfiguration}"
    file = {"path": path, "op": "create", "permissions": 0o444, "content": content}
    api_server = {
        "extraVolumes": [{"hostPath": path, "mountPath": path, "readonly": True}],
        "extraArgs": {"authentication-config": path},
    }
    patch = {"machine": {"files": [file]}, "cluster": {"apiServer": api_server}}
    advised = patches(document("KubeAuthenticationConfig", **DELETE), patch, place="controlPlanes")

    with pytest.raises(ConfigError, match=r"machine\.files.*extraVolumes.*authentication-config"):
        ClusterConfig.parse(raw(patches(document("KubeAuthenticationConfig", configuration={}))))

    assert ClusterConfig.parse(raw(advised)).warnings == ()
    assert "validate" in stack.up(advised)
