"""Documents of Talos 1.14 are translated for Talos, and checked like their old form."""

from typing import Any

import pytest

from oxide_components.cluster.machine_config.config_masks import Masks
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from oxide_components.common.formats import go_yaml
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.patches.translation import translated_patches
from oxide_components.settings.policy import fingerprints
from tests.support.patch_settings import OLDER_TALOS, document, exempt, patches
from tests.support.stack_values import raw
from tests.support.translated_documents import CONTROL_PLANE, TRANSLATED

DELETE = {"$patch": "delete"}
NO_POD_SECURITY = document("KubeAdmissionControlConfig", name="PodSecurity", **DELETE)
NO_RBAC = document("KubeAuthorizerConfig", name="rbac", **DELETE)
SECOND_DISCOVERY = document("DiscoveryServiceConfig", name="own", endpoint="https://a.example/")


def messages(settings: dict[str, Any], **options: Any) -> tuple[str, ...]:
    try:
        return ClusterConfig.parse(raw(settings), **options).warnings
    except ConfigError as error:
        return error.problems


def translated(*documents: Any, is_worker: bool = False) -> list[Any]:
    texts = translated_patches([*map(go_yaml.dump, documents)], is_worker=is_worker)
    assert translated_patches(texts, is_worker=is_worker) == texts
    return [go_yaml.load(text) for text in texts]


def exemptions(namespaces: Any) -> dict[str, Any]:
    configuration = {"exemptions": {"namespaces": namespaces}}
    return document("KubeAdmissionControlConfig", name="PodSecurity", configuration=configuration)


@pytest.mark.parametrize(("new", "old"), TRANSLATED)
def test_a_document_is_accepted_like_its_old_form(new: Any, old: Any) -> None:
    new_config = ClusterConfig.parse(raw(patches(new, place="controlPlanes")))
    old_config = ClusterConfig.parse(raw(patches(old, place="controlPlanes")))

    assert len(new_config.warnings) == len(old_config.warnings)


@pytest.mark.parametrize(
    ("kind", "key", "value", "reason"),
    [
        ("KubeletConfig", "config", {"maxPods": 500}, "pod addresses"),
        ("KubeletConfig", "extraArgs", {"cert-dir": "/a"}, "Talos reserves"),
        ("KubeletConfig", "extraArgs", {"rotate-server-certificates": True}, "an approver"),
        ("KubeletConfig", "clusterDNS", ["10.96.0.10"], "outside this cluster's serviceCidr"),
        ("KubeletConfig", "extraArg", {"v": "2"}, "did you mean extraArgs?"),
        ("KubeNodeConfig", "registerWithFQDN", True, "would rename nodes"),
        ("KubeNodeConfig", "labels", {"oxide/pool": "a"}, "the pool's name"),
        ("KubeNodeConfig", "labels", {CONTROL_PLANE: ""}, CONTROL_PLANE),
        ("KubeNodeConfig", "labels", {CONTROL_PLANE: DELETE}, "control planes need"),
        ("KubeNodeConfig", "taints", {CONTROL_PLANE: "NoSchedule"}, "all labels of workers"),
        ("KubeAPIServerConfig", "extraArgs", {"etcd-servers": "a"}, "Talos reserves"),
        (
            "KubeAPIServerConfig",
            "extraArgs",
            {"disable-admission-plugins": "PodSecurity"},
            "disables Pod",
        ),
        ("KubeAPIServerConfig", "apiPort", 443, "443 cannot be changed"),
        ("KubeControllerManagerConfig", "extraArgs", DELETE, "nodeCidrMaskSize"),
        ("KubeSchedulerConfig", "extraArgs", {"config": "/a"}, "Talos reserves"),
        ("KubeAuditPolicyConfig", "configuration", {"kind": "${KIND}"}, "placeholder"),
        (
            "KubeCredentialProviderConfig",
            "configuration",
            {"providers": [{"name": "a"}] * 2},
            "list already",
        ),
        ("KubeClusterConfig", "endpoint", "https://a:6443", "use apiHostname"),
        ("KubeNetworkConfig", "nodeCIDRMaskSizeIPv4", 24, "nodeCidrMaskSize"),
        ("KubePrismConfig", "port", 1, "Cilium connects"),
        ("KubeProxyConfig", "enabled", True, "true is not possible"),
        ("KubeTalosAPIAccessConfig", "allowedRoles", ["${ROLE}"], "placeholder"),
        ("ResolverConfig", "hostDNS", {"forwardKubeDNSToHost": True}, "breaks CoreDNS"),
        ("UnattendedInstallConfig", "installer", {"image": "a"}, "use talosVersion"),
    ],
)
def test_a_check_names_the_field_that_the_user_wrote(
    kind: str, key: str, value: Any, reason: str
) -> None:
    message = messages(patches(document(kind, **{key: value})))[0]

    assert f"talos.patches.all[0] {kind}.{key}" in message
    assert reason in message


@pytest.mark.parametrize(
    ("documents", "reason"),
    [
        ([NO_POD_SECURITY], "disables Pod Security"),
        ([exempt(namespaces=["a"]), exemptions(["a"])], "exempt from Pod Security already"),
        ([exemptions(DELETE)], "delete the whole document"),
        ([NO_RBAC], "needs both Node and RBAC"),
        (
            [
                {"cluster": {"apiServer": {"authorizationConfig": [{"name": "a"}]}}},
                document("KubeAuthorizerConfig", name="a", type="Webhook"),
            ],
            "in the list already",
        ),
        ([{**SECOND_DISCOVERY, "name": "default", "endpoint": "${URL}"}], "placeholder"),
        ([document("KubePrismConfig", **DELETE)], "cannot be deleted"),
        ([document("KubeFlannelCNIConfig")], "Cilium is the CNI"),
        ([document("UnattendedInstallConfig", reboot=True)], "boot from an installed image"),
    ],
)
def test_a_check_names_the_document_that_the_user_wrote(documents: list[Any], reason: str) -> None:
    (message,) = messages(patches(*documents))

    assert f"all[{len(documents) - 1}] {documents[-1]['kind']}" in message
    assert reason in message


@pytest.mark.parametrize(
    "documents",
    [
        [document("KubePrismConfig", port=7445)],
        [document("KubeProxyConfig", enabled=False, config={"a": 1})],
        [document("KubeProxyConfig", **DELETE), document("KubeFlannelCNIConfig", **DELETE)],
        [document("KubeNetworkConfig", podSubnets=["10.0.16.0/20"], nodeCIDRMaskSizeIPv4=25)],
        [document("KubeAPIServerConfig", apiPort=6443, startupProbes=False)],
        [document("KubeNodeConfig", nodeIP={})],
        [NO_RBAC, document("KubeAuthorizerConfig", name="roles", type="RBAC")],
    ],
)
def test_documents_may_repeat_what_the_cluster_has(documents: list[Any]) -> None:
    assert messages(patches(*documents)) == ()


def test_patches_without_a_conflict_keep_their_text() -> None:
    texts = ["machine: {} # KubeletConfig", "kind: [KubeletConfig", ""]
    flannel = go_yaml.dump(document("KubeFlannelCNIConfig", **DELETE))

    assert translated_patches([*texts, flannel]) == texts


def test_unquoted_values_reach_talos_as_they_were_typed() -> None:
    patch = "apiVersion: v1alpha1\nkind: KubeNodeConfig\nlabels: {a: 1.10, b: 007, c: True, d: 1e3}"

    (text,) = translated_patches([patch])

    assert " ".join(text.split()) == "machine: nodeLabels: a: 1.10 b: 007 c: True d: 1e3"


def test_the_documents_of_one_patch_keep_their_order() -> None:
    old = {"machine": {"nodeLabels": {"a": "2"}}}
    resolver = document("ResolverConfig", nameservers=[{"address": "192.0.2.53"}])
    documents = [
        document("KubeNodeConfig", labels={"a": "1"}),
        old,
        {**resolver, "hostDNS": {"enabled": True}},
    ]

    assert [*map(go_yaml.load, translated_patches([go_yaml.dump_all(documents)]))] == [
        {"machine": {"nodeLabels": {"a": "1"}}},
        old,
        {"machine": {"features": {"hostDNS": {"enabled": True}}}},
        resolver,
    ]


def test_kube_system_is_exempt_exactly_once() -> None:
    both = exemptions(["kube-system", "a"])

    assert translated(both) == [exempt(namespaces=["a"])]
    assert translated(NO_POD_SECURITY, both)[1] == exempt(namespaces=["kube-system", "a"])


def test_a_document_may_delete_the_label_that_oxide_has_deleted() -> None:
    labels = {NOT_A_LOAD_BALANCER_TARGET: DELETE}
    oxide_patch = {"machine": {"nodeLabels": labels}}

    assert translated(document("KubeNodeConfig", labels=labels)) == [oxide_patch]
    assert translated(oxide_patch, document("KubeNodeConfig", labels=labels)) == [oxide_patch]


def test_a_control_plane_document_is_rejected_only_in_worker_patches() -> None:
    access = document("KubeTalosAPIAccessConfig", allowedRoles=["os:reader"])

    assert messages(patches(access)) == ()
    assert translated(access, NO_POD_SECURITY, is_worker=True) == []
    assert "move it to talos.patches.controlPlanes" in messages(patches(access, place="workers"))[0]


def test_only_a_second_discovery_service_needs_talos_1_14() -> None:
    no_default = document("DiscoveryServiceConfig", name="default", **DELETE)

    assert translated(SECOND_DISCOVERY)[-1] == SECOND_DISCOVERY
    assert "needs Talos 1.14" in messages(patches(SECOND_DISCOVERY) | OLDER_TALOS)[0]
    assert messages(patches(SECOND_DISCOVERY, no_default) | OLDER_TALOS) == messages(OLDER_TALOS)


def test_an_error_in_a_secret_document_has_only_its_field_and_line() -> None:
    patch = go_yaml.dump(document("KubeNodeConfig", taints={"planted": "planted:NoSchedule"}))

    (message,) = messages(patches(patch), secret_keys=["talos"])

    assert "all[0] KubeNodeConfig.taints: [secret] in line 4" in message
    assert "planted" not in message


def test_the_translation_of_a_secret_document_is_masked() -> None:
    patch = go_yaml.dump(document("KubeletConfig", config={"planted-name": 4711}))

    shown = Masks([patch]).config("machine: {kubelet: {extraConfig: {planted-name: 4711}}}")

    assert "planted" not in shown
    assert "4711" not in shown


def test_the_nodes_of_a_pool_share_one_translation() -> None:
    patch = go_yaml.dump(document("KubeletConfig", config={"maxPods": 90}))
    node_patches = [
        go_yaml.dump_all([{"machine": {}}, document("HostnameConfig", hostname=name)])
        for name in "ab"
    ]

    first = translated_patches([node_patches[0], patch])
    second = translated_patches([node_patches[1], patch])

    assert [first[0], second[0]] == node_patches
    assert first[1] is second[1]


@pytest.mark.parametrize("is_new_form", [True, False])
@pytest.mark.parametrize(
    ("kind", "section", "name"),
    [
        ("KubeletConfig", "machine.kubelet", "ghcr.io/siderolabs/kubelet"),
        ("KubeAPIServerConfig", "cluster.apiServer", "registry.k8s.io/kube-apiserver"),
        (
            "KubeControllerManagerConfig",
            "cluster.controllerManager",
            "registry.k8s.io/kube-controller-manager",
        ),
        ("KubeSchedulerConfig", "cluster.scheduler", "registry.k8s.io/kube-scheduler"),
        ("KubeProxyConfig", "cluster.proxy", "registry.k8s.io/kube-proxy"),
    ],
)
def test_only_a_standard_image_is_ignored(
    kind: str, section: str, name: str, is_new_form: bool
) -> None:
    def patch(**fields: Any) -> dict[str, Any]:
        outer, inner = section.split(".")
        return document(kind, **fields) if is_new_form else {outer: {inner: fields}}

    def warnings(image: str, version: str) -> Any:
        settings = patches(patch(image=image)) | {"kubernetesVersion": version}
        return ClusterConfig.parse(raw(settings)).warned_of

    image = f"{name}:v1.36.6"
    flags = {"v": "2"}

    assert translated(patch(image=image)) == []
    assert translated(patch(image=image, extraArgs=flags)) == translated(patch(extraArgs=flags))
    assert not warnings(image, "v1.36.6")
    (warning,) = warnings(image, "1.36.7").values()
    assert f"all[0] {kind if is_new_form else section}.image: {image} is ignored" in warning
    assert fingerprints(warnings(image, "1.36.8")) == fingerprints(warnings(image, "1.36.7"))
    for other in (f"mirror.example.com/{image}", f"{name}-fork:v1.36.6"):
        with pytest.raises(ConfigError, match="RegistryMirrorConfig"):
            warnings(other, "1.36.6")


def test_the_documents_around_an_ignored_image_stay() -> None:
    sysctl = document("SysctlConfig", params={"vm.swappiness": "1"})
    pods = {"pods": [{"image": "ghcr.io/siderolabs/kubelet:v1.36.6"}]}
    main = {"machine": {"kubelet": {"image": "ghcr.io/siderolabs/kubelet@sha256:00"}, **pods}}

    (text,) = translated_patches([go_yaml.dump_all([sysctl, main, sysctl])])

    assert go_yaml.load_all(text) == [sysctl, {"machine": pods}, sysctl]


@pytest.mark.parametrize(
    ("kind", "path"),
    [
        ("KubeletConfig", "machine.kubelet.extraMounts"),
        ("KubeAPIServerConfig", "cluster.apiServer.extraVolumes"),
        ("KubeControllerManagerConfig", "cluster.controllerManager.extraVolumes"),
        ("KubeSchedulerConfig", "cluster.scheduler.extraVolumes"),
    ],
)
def test_mounts_need_the_old_form_and_the_new_one_may_be_deleted(kind: str, path: str) -> None:
    outer, inner, key = path.split(".")
    old = {outer: {inner: {key: []}}}

    (error,) = messages(patches(document(kind, **{key: []})))

    assert f"move it to {path}," in error
    assert messages(patches(document(kind), old)) == ()
    assert messages(patches(document(kind, **DELETE), old)) == ()
    assert translated(old, document(kind, **DELETE)) == [old]


def test_a_deletion_undoes_only_the_earlier_documents_of_its_kind() -> None:
    earlier = document("KubeletConfig", config={"maxPods": 90})
    other = document("KubeNodeConfig", labels={"a": "b"})
    later = document("KubeletConfig", extraArgs={"v": "2"})

    assert translated(earlier, other, document("KubeletConfig", **DELETE), later) == translated(
        other, later
    )


def test_a_node_document_that_is_written_again_has_only_its_own_taints_and_labels() -> None:
    deletion = document("KubeNodeConfig", **DELETE)
    bare = document("KubeNodeConfig", labels={CONTROL_PLANE: ""})
    tainted = document("KubeNodeConfig", taints={CONTROL_PLANE: "NoSchedule"})
    schedulable = {"cluster": {"allowSchedulingOnControlPlanes": True}}
    without_label = {"machine": {"nodeLabels": {NOT_A_LOAD_BALANCER_TARGET: DELETE}}}

    assert translated(deletion, bare) == [without_label, schedulable]
    assert schedulable not in translated(deletion, tainted, bare)
    assert translated(bare, deletion) == []
