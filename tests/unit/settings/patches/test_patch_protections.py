"""A patch may turn a protection off, and a warning names it."""

import json
from typing import Any

import pytest

from oxide_components.cluster.identity.protections import update_warnings
from oxide_components.components.assembly import resource_args
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support import production_example
from tests.support.patch_settings import document, patches, volume
from tests.support.stack_values import pool, raw

DELETE = {"$patch": "delete"}
PROTECTED = {
    "talos.diskEncryption": True,
    "talos.workloadIsolation": True,
    "talos.signedKubeletCertificates": True,
    "backup": json.loads(production_example.settings()["backup"]),
}
LUKS = {"provider": "luks2", "keys": [{"slot": 0, "nodeID": {}}]}
ISOLATION = document("SecurityProfileConfig", workloadIsolation=True)
NO_ISOLATION = document("SecurityProfileConfig", workloadIsolation=False)
NO_ACCESS = document("KubeTalosAPIAccessConfig", **DELETE)
LABEL = document("KubeNodeConfig", labels={"a": "b"})


def kubelet(**fields: Any) -> dict[str, Any]:
    return {"machine": {"kubelet": fields}}


def api_server(**fields: Any) -> dict[str, Any]:
    return {"cluster": {"apiServer": fields}}


def policy(*rules: Any) -> dict[str, Any]:
    return {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": list(rules)}


def access(role: str, namespace: str) -> dict[str, Any]:
    return document(
        "KubeTalosAPIAccessConfig", allowedRoles=[role], allowedKubernetesNamespaces=[namespace]
    )


def warnings(settings: dict[str, Any], *secret_keys: str) -> tuple[str, ...]:
    return ClusterConfig.parse(
        raw(PROTECTED | settings), secret_keys=["backup", *secret_keys]
    ).warnings


@pytest.mark.parametrize(
    ("patch", "effect"),
    [
        (document("VolumeConfig", name="STATE", **DELETE), "encryption of STATE"),
        (document("VolumeConfig", name="EPHEMERAL", encryption=DELETE), "encryption of EPHEMERAL"),
        (NO_ISOLATION, "isolation of pods"),
        (document("SecurityProfileConfig", workloadIsolation="no"), "isolation of pods"),
        (document("SecurityProfileConfig", **DELETE), "isolation of pods"),
        (api_server(auditPolicy=policy({"level": "None"}, {"level": "Request"})), "audit log"),
        (document("KubeAuditPolicyConfig", configuration=policy({"level": "None"})), "audit log"),
        (kubelet(extraConfig={"readOnlyPort": 10255}), "without credentials"),
        (document("KubeletConfig", config={"readOnlyPort": 10255}), "without credentials"),
        (NO_ACCESS, "snapshots fail"),
        (
            {"machine": {"features": {"kubernetesTalosAPIAccess": {"allowedRoles": DELETE}}}},
            "snapshots fail",
        ),
        *(
            (patch, effect)
            for fields, effect in (
                ({"defaultRuntimeSeccompProfileEnabled": False}, "seccomp"),
                ({"defaultRuntimeSeccompProfileEnabled": DELETE}, "seccomp"),
                ({"extraArgs": {"seccomp-default": "false"}}, "seccomp"),
                ({"extraArgs": {"anonymous-auth": True}}, "without credentials"),
                ({"extraArgs": {"read-only-port": "10255"}}, "without credentials"),
                ({"extraArgs": {"authorization-mode": "AlwaysAllow"}}, "RBAC"),
                ({"extraArgs": {"rotate-server-certificates": False}}, "self-signed"),
            )
            for patch in (kubelet(**fields), document("KubeletConfig", **fields))
        ),
        *(
            (patch, effect)
            for flags, effect in (
                ({"authorization-mode": "RBAC,AlwaysAllow"}, "RBAC"),
                ({"anonymous-auth": "true"}, "without credentials"),
                ({"audit-log-path": ""}, "audit log"),
            )
            for patch in (
                api_server(extraArgs=flags),
                document("KubeAPIServerConfig", extraArgs=flags),
            )
        ),
    ],
)
def test_a_patch_that_disables_a_protection_gets_one_warning(
    patch: dict[str, Any], effect: str
) -> None:
    (warning,) = warnings(patches(LABEL, patch, volume("EPHEMERAL"), place="controlPlanes"))

    assert f"talos.patches.controlPlanes[1] {patch.get('kind', '')}" in warning
    assert effect in warning


def test_the_warning_names_a_pools_secret_patch() -> None:
    (warning,) = warnings({"workerPools": [pool(configPatches=[NO_ISOLATION])]}, "workerPools")

    assert "workerPools[0].configPatches[0]" in warning


def test_replacing_talos_api_access_warns_that_snapshots_fail() -> None:
    (warning,) = warnings(patches(NO_ACCESS, access("os:reader", "shop"), place="controlPlanes"))

    assert "snapshots fail" in warning


@pytest.mark.parametrize(
    "settings",
    [
        patches(NO_ISOLATION, ISOLATION),
        patches(NO_ISOLATION) | {"talos.workloadIsolation": False},
        patches(document("SecurityProfileConfig")),
        patches(document("VolumeConfig", name="STATE", **DELETE)) | {"talos.diskEncryption": False},
        patches(document("VolumeConfig", name="IMAGECACHE", **DELETE)),
        patches(
            volume("EPHEMERAL"), document("VolumeConfig", name="EPHEMERAL", provisioning=DELETE)
        ),
        patches(document("KubeletConfig", **DELETE), document("KubeAuditPolicyConfig", **DELETE)),
        patches(
            kubelet(defaultRuntimeSeccompProfileEnabled=False, extraConfig={"seccompDefault": True})
        ),
        patches(kubelet(extraConfig={"readOnlyPort": 0}, extraArgs={"anonymous-auth": False})),
        patches(
            api_server(
                auditPolicy=policy({"level": "None", "verbs": ["get"]}, {"level": "Request"})
            )
        ),
        patches(api_server(extraArgs={"authorization-mode": "Node,RBAC", "audit-log-path": "-"})),
        patches(api_server(extraArgs={"anonymous-auth": True}), place="workers"),
        patches(access("os:reader", "shop")),
        patches(NO_ACCESS, access("os:etcd:backup", "kube-system"), place="controlPlanes"),
        # Oxide adds the access for backups after the patches for all nodes.
        patches(NO_ACCESS),
        # The setting does not use this section.
        patches({"machine": {"systemDiskEncryption": DELETE}}),
    ],
)
def test_a_patch_that_disables_no_protection_gets_no_warning(settings: dict[str, Any]) -> None:
    assert warnings(settings) == ()


def warnings_of_update(before: dict[str, Any], after: dict[str, Any]) -> list[str]:
    def inputs(settings: dict[str, Any]) -> dict[str, Any]:
        return {"node_profiles": resource_args.profiles(ClusterConfig.parse(raw(settings)))}

    return list(update_warnings("oxide:index:ClusterIdentity", inputs(before), inputs(after)))


@pytest.mark.parametrize(
    ("setting", "documents"),
    [
        (
            "talos.diskEncryption",
            [
                document("VolumeConfig", name=name, encryption=LUKS)
                for name in ("STATE", "EPHEMERAL")
            ],
        ),
        (
            "talos.diskEncryption",
            [{"machine": {"systemDiskEncryption": {"state": LUKS, "ephemeral": LUKS}}}],
        ),
        ("talos.workloadIsolation", [ISOLATION]),
        (
            "talos.signedKubeletCertificates",
            [document("KubeletConfig", config={"serverTLSBootstrap": True})],
        ),
    ],
)
def test_an_update_warns_only_if_a_protection_ends_up_disabled(
    setting: str, documents: list[Any]
) -> None:
    (warning,) = warnings_of_update(patches(*documents, place="workers"), {})

    assert f"{setting}: false, together with the changed patches, turns off" in warning
    assert warnings_of_update({setting: True}, patches(*documents)) == []
    assert warnings_of_update(patches(*documents), {setting: True}) == []


def test_an_update_does_not_advise_enabling_a_setting_that_is_on() -> None:
    isolated = {"talos.workloadIsolation": True}

    assert warnings_of_update(isolated, isolated | patches(NO_ISOLATION)) == []
