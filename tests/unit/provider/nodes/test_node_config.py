"""Machine config changes on a running node, tested with a fake cluster and a fake clock."""

from typing import Any

import pytest
import yaml

from oxide_components.clients.kubernetes.nodes import CORDONED
from oxide_components.common.formats import go_yaml
from oxide_components.errors import OxideError
from oxide_components.provider.nodes.node_config import NodeConfigLifeCycle
from tests.support.fakes.nodes.running_cluster import (
    LABELS,
    NEEDS_REBOOT,
    SECRETS,
    NodeWithConfig,
    RunningCluster,
    config,
    config_of,
    update,
)
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle


def test_a_node_without_a_generated_machine_config_is_rejected() -> None:
    props = {"cluster_name": "demo", "node_name": "demo-a-1", "role": "worker", "pool": "a"}

    with pytest.raises(OxideError, match="has not generated the machine config of demo-a-1"):
        DictLifeCycle(NodeConfigLifeCycle()).create(props)


# The preview


def test_the_preview_names_the_keys_of_a_change_that_needs_no_reboot(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    news = cluster.props(name, **config(name, **LABELS))

    assert cluster.preview(NodeWithConfig(), cluster.props(name), news)
    assert cluster.messages == ["machine.nodeLabels.tier (no reboot)"]
    assert cluster.fake.calls == []


def test_the_preview_lists_the_key_that_needs_a_reboot_first(cluster: RunningCluster) -> None:
    name = "demo-cp-1"
    news = cluster.props(name, **config(name, **LABELS, **NEEDS_REBOOT))

    assert cluster.preview(NodeWithConfig(), cluster.props(name), news)
    assert cluster.messages == [
        "machine.udev.rules and machine.nodeLabels.tier (drained and rebooted)"
    ]


def _with_installer(name: str, **machine: Any) -> dict[str, str]:
    return config(
        name, install={"image": "factory.talos.dev/hcloud-installer/abc:v1.14.8"}, **machine
    )


def test_a_new_installer_image_is_applied_without_checking_peers(cluster: RunningCluster) -> None:
    """Each Talos upgrade changes it, and no running service reads it."""
    for name in ("demo-cp-1", "demo-worker-1"):
        news = cluster.props(name, **_with_installer(name))
        assert cluster.preview(NodeWithConfig(), cluster.props(name), news)
        outs = update(cluster, name, **_with_installer(name))
        assert outs["pending"] is False
        assert "v1.14.8" in cluster.fake.configs[name]

    assert cluster.messages == []
    assert cluster.fake.actions == [
        f"apply {name} no-reboot" for name in ("demo-cp-1", "demo-worker-1")
    ]
    words = {call.rpartition(" ")[0] for call in cluster.fake.calls}
    assert words == {
        *("read /proc/sys/kernel/random/boot_id", "get machineconfig v1alpha1 -o yaml", "version"),
        *("apply-config", "etcd status"),
    }
    assert "etcd status demo-cp-2" not in cluster.fake.calls
    # One look before each node's change, and one after it.
    assert cluster.fake.node_list_count == 4


@pytest.mark.parametrize(
    ("recorded", "machine"), [({"pending": True}, {}), ({}, LABELS)], ids=["unfinished", "more"]
)
def test_a_new_installer_image_with_other_changes_checks_peers(
    cluster: RunningCluster, recorded: dict[str, Any], machine: dict[str, Any]
) -> None:
    name = "demo-cp-1"
    olds = cluster.props(name, **recorded)
    news = cluster.props(name, **_with_installer(name, **machine))
    NodeWithConfig().update(name, olds, news)

    assert "etcd status demo-cp-2" in cluster.fake.calls


def _with_etcd(name: str) -> dict[str, str]:
    main, hostname = yaml.safe_load_all(config_of(name))
    main["cluster"]["etcd"] = {"extraArgs": {"quota-backend-bytes": "1"}}
    return {"machine_configuration": yaml.safe_dump_all([main, hostname])}


def test_the_preview_notes_that_talos_does_not_update_inline_manifests(
    cluster: RunningCluster,
) -> None:
    name = "demo-cp-1"
    main, hostname = yaml.safe_load_all(config_of(name))
    main["cluster"]["inlineManifests"] = [{"name": "a", "contents": "kind: Namespace"}]
    news = cluster.props(name, machine_configuration=yaml.safe_dump_all([main, hostname]))

    assert cluster.preview(NodeWithConfig(), cluster.props(name), news)
    assert "Update those with `kubectl apply`" in cluster.messages[0]


def test_the_preview_of_etcd_settings_shows_a_reboot_only_for_control_planes(
    cluster: RunningCluster,
) -> None:
    for name in ("demo-cp-1", "demo-worker-1"):
        news = cluster.props(name, **_with_etcd(name))
        assert cluster.preview(NodeWithConfig(), cluster.props(name), news)

    on_control_plane, on_worker = cluster.messages
    assert on_control_plane.endswith("(drained and rebooted)")
    assert on_worker.endswith("(no reboot)")


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"drain_timeout": 5.0, "node_timeout": 5.0, "max_unavailable": 3.0},
        {"talosconfig": "renewed", "kubeconfig": "renewed"},
        {"skip_nodes": ["demo-worker-2"]},
        {"machine_configuration": config_of("demo-worker-1", kubernetes="v1.36.0")},
    ],
)
def test_inputs_that_do_not_affect_the_machine_config_cause_no_diff(
    cluster: RunningCluster, changes: dict[str, Any]
) -> None:
    olds = cluster.props("demo-worker-1")

    assert not cluster.preview(NodeWithConfig(), olds, {**olds, **changes})
    assert cluster.messages == []


@pytest.mark.parametrize("changes", [{"pending": True}, {"server_id": "10"}])
def test_an_unfinished_change_and_a_new_server_are_changes(
    cluster: RunningCluster, changes: dict[str, Any]
) -> None:
    news = cluster.props("demo-worker-1")

    assert cluster.preview(NodeWithConfig(), {**news, **changes}, news)


def test_no_log_message_or_error_contains_a_secret(cluster: RunningCluster) -> None:
    for name, machine in (
        ("demo-worker-1", {**LABELS, **NEEDS_REBOOT}),
        ("demo-worker-2", {"nodeLabels": {"a": "refused-by-talos planted-value"}}),
        ("demo-worker-3", {"unknown-key": "planted-value"}),
    ):
        changed = config(name, **machine)
        cluster.preview(NodeWithConfig(), cluster.props(name), cluster.props(name, **changed))
        try:
            update(cluster, name, **changed)
        except OxideError as error:
            cluster.messages.append(str(error))

    texts = "\n".join(cluster.texts())
    assert "a label is refused" in texts
    assert "unknown keys found" in texts
    assert not [secret for secret in SECRETS if secret in texts]


def test_disk_encryption_cannot_be_toggled_on_an_existing_server(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    olds = cluster.props(name)
    encryption = {"provider": "luks2", "keys": [{"slot": 0, "nodeID": {}}]}
    # tests/model covers the VolumeConfig form, which is deferred until the node is replaced.
    encrypted = config_of(name, systemDiskEncryption={"state": encryption})
    news = {**olds, "machine_configuration": encrypted}

    assert (
        "demo-worker-1: Talos encrypts only empty disks, so the encryption of STATE cannot change "
        "while the server exists"
    ) in _refusal(cluster, olds, news)
    assert _refusal(cluster, news, olds)
    assert not _refusal(cluster, olds, {**news, "server_id": "10"})
    assert not _refusal(cluster, {}, news)


_NODE_ID = {"slot": 0, "nodeID": {}}
_STATIC = {"slot": 1, "static": {"passphrase": "planted"}}
_KMS = {"slot": 1, "kms": {"endpoint": "https://a.example"}}


@pytest.mark.parametrize("is_document", [True, False], ids=["VolumeConfig", "machine"])
@pytest.mark.parametrize(
    ("before", "after", "is_refused"),
    [
        ([_NODE_ID], [_KMS], True),
        ([_STATIC], [_NODE_ID], True),
        ([_STATIC], [{**_STATIC, "static": {"passphrase": "planted again"}}], True),
        ([_NODE_ID], [{**_NODE_ID, "slot": 1}], True),
        ([_NODE_ID], [_NODE_ID, _KMS], False),
        ([_NODE_ID, _STATIC], [_STATIC], False),
        ([_KMS], [{**_KMS, "kms": {"endpoint": "https://b.example"}}], False),
    ],
)
def test_a_change_must_keep_one_of_a_disks_encryption_keys(
    cluster: RunningCluster,
    before: list[Any],
    after: list[Any],
    is_refused: bool,
    is_document: bool,
) -> None:
    name = "demo-worker-1"

    def props(keys: list[Any]) -> dict[str, Any]:
        encryption = {"provider": "luks2", "keys": keys}
        config = config_of(name, systemDiskEncryption={"state": encryption})
        if is_document:
            volume = {"kind": "VolumeConfig", "name": "STATE", "encryption": encryption}
            config = f"{config_of(name)}---\n{go_yaml.dump(volume)}"
        return {**cluster.props(name), "machine_configuration": config}

    refusal = _refusal(cluster, props(before), props(after))

    assert ("STATE would keep none of its encryption keys" in refusal) == is_refused, refusal
    assert bool(refusal) == is_refused
    assert "planted" not in refusal


def _refusal(cluster: RunningCluster, olds: dict[str, Any], news: dict[str, Any]) -> str:
    if failures := NodeWithConfig().check(olds, news).failures:
        return "\n".join(failure.reason for failure in failures)
    try:
        if olds:
            cluster.preview(NodeWithConfig(), olds, news)
    except OxideError as error:
        return str(error)
    return ""


ROLE = "node-role.kubernetes.io/db"


def test_a_reserved_node_label_is_rejected_for_workers(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    olds = cluster.props(name)
    news = cluster.props(name, **config(name, nodeLabels={ROLE: "hush"}))

    refusal = _refusal(cluster, olds, news)
    assert refusal.startswith(f"demo-worker-1: machine.nodeLabels[{ROLE}] is reserved")
    assert "hush" not in refusal
    # Control planes write their labels as an administrator.
    cp = "demo-cp-1"
    assert not _refusal(
        cluster, cluster.props(cp), cluster.props(cp, **config(cp, nodeLabels={ROLE: ""}))
    )


def test_a_label_that_a_pool_has_since_an_earlier_release_is_not_rejected(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    bad = config(name, nodeLabels={ROLE: ""})
    worse = config(name, nodeLabels={ROLE: "", "a": "b"})
    assert not _refusal(cluster, cluster.props(name, **bad), cluster.props(name, **worse))

    new_worker = cluster.props(name, node_name="demo-worker-4", **bad)
    assert _refusal(cluster, {}, new_worker)
    for worker in ("demo-worker-1", "demo-worker-2", "demo-worker-3"):
        cluster.fake.configs[worker] = config(worker, nodeLabels={ROLE: ""})[
            "machine_configuration"
        ]
    assert not _refusal(cluster, {}, new_worker)
    for worker in ("demo-worker-1", "demo-worker-2", "demo-worker-3"):
        cluster.fake.nodes[worker]["metadata"]["name"] = worker.replace("worker", "worker-g2")
    assert not _refusal(cluster, {}, new_worker)
    assert _refusal(cluster, {}, {**new_worker, "pool": "db", "node_name": "demo-db-1"})
    # If the API is unreachable, nothing is rejected.
    cluster.fake.api_down = True
    assert not _refusal(cluster, {}, {**new_worker, "pool": "db", "node_name": "demo-db-1"})


def test_a_repeated_exemption_is_rejected_unless_the_node_has_it(cluster: RunningCluster) -> None:
    def exempting(*namespaces: str) -> dict[str, Any]:
        exemptions = {"exemptions": {"namespaces": list(namespaces)}}
        server = {"admissionControl": [{"name": "PodSecurity", "configuration": exemptions}]}
        config = yaml.safe_dump({"cluster": {"apiServer": server}})
        return cluster.props("demo-cp-1", machine_configuration=config, talosconfig="")

    default = exempting("kube-system")
    twice = exempting("kube-system", "kube-system")

    assert "is exempt from Pod Security already" in _refusal(cluster, default, twice)
    assert not _refusal(cluster, default, exempting("kube-system", "rook"))
    assert not _refusal(cluster, twice, exempting("kube-system", "kube-system", "rook"))


def _volume(kind: str = "VolumeConfig", name: str = "EPHEMERAL", **keys: Any) -> dict[str, Any]:
    return {"apiVersion": "v1alpha1", "kind": kind, "name": name, **keys}


def _sized(size: str | None, **more: Any) -> dict[str, Any]:
    return _volume(provisioning={"maxSize": size, **more})


def _data(**keys: Any) -> dict[str, Any]:
    return _volume("UserVolumeConfig", "data", **keys)


def _on_hetzner(id_: int, **keys: Any) -> dict[str, Any]:
    match = f"'/dev/disk/by-id/scsi-0HC_Volume_{id_}' in disk.symlinks"
    return _data(provisioning={"diskSelector": {"match": match}}, **keys)


SYSTEM_DISK = {"diskSelector": {"match": "system_disk"}}


@pytest.mark.parametrize(
    ("before", "after", "reason"),
    [
        ([], [_sized("50GiB")], "the size of EPHEMERAL cannot change from the whole disk to 50GiB"),
        (
            [_sized("50GiB")],
            [_sized("40GiB")],
            "cannot shrink a volume, so the size of EPHEMERAL cannot change from 50GiB to 40GiB",
        ),
        ([_sized("50GB")], [_sized("50GiB")], ""),
        ([_sized("50GiB")], [], ""),
        (
            [_sized("50GiB")],
            [_sized("80%")],
            "absolute maxSize, so the size of EPHEMERAL cannot change from 50GiB to 80%",
        ),
        ([_sized("50GiB")], [_sized("60GiB", grow=False)], "provisioning.grow is not true"),
        (
            [_sized("50GiB")],
            [_sized("50GiB", minSize="45GiB")],
            "the minSize of EPHEMERAL cannot increase to 45GiB",
        ),
        (
            [],
            [_volume(provisioning={"diskSelector": {"match": "disk.size > 1u"}})],
            "provisioning.diskSelector of EPHEMERAL",
        ),
        ([_data()], [_data(filesystem={"type": "ext4"})], "filesystem.type of data cannot change"),
        (
            [_data()],
            [_data(encryption={"provider": "luks2"})],
            "the encryption of data cannot change",
        ),
        ([_data()], [_data(provisioning={"maxSize": "1GB"})], "the size of data"),
        ([], [_data(encryption={"provider": "luks2"}, filesystem={"type": "ext4"})], ""),
        ([], [_data(provisioning=SYSTEM_DISK)], "no space for volume data"),
        ([_sized("50GiB")], [_sized("50GiB"), _data(provisioning=SYSTEM_DISK)], ""),
        ([_data()], [], ""),
        ([_on_hetzner(1)], [_on_hetzner(2)], ""),
        ([_on_hetzner(1)], [_data(provisioning=SYSTEM_DISK)], "provisioning.diskSelector of data"),
        (
            [_on_hetzner(1, volumeType="disk")],
            [_on_hetzner(2, volumeType="disk")],
            "provisioning.diskSelector of data",
        ),
        ([], [_volume(name="LOG", provisioning={"maxSize": "5GB"})], "LOG cannot move between"),
        ([_volume(name="CRI", provisioning={"maxSize": "5GB"})], [], "CRI cannot move between"),
        ([], [_volume(name="KUBELET")], ""),
    ],
)
def test_volume_changes_that_talos_would_ignore_are_rejected(
    cluster: RunningCluster, before: list[Any], after: list[Any], reason: str
) -> None:
    name = "demo-worker-1"
    olds, news = (
        cluster.props(
            name, machine_configuration=config_of(name) + "---\n" + yaml.safe_dump_all(more)
        )
        for more in (before, after)
    )

    refusal = _refusal(cluster, olds, news)
    assert reason in refusal
    assert bool(refusal) == bool(reason)
    assert ("increase the pool's generation" in refusal) == bool(reason)
    # New servers have nothing on their disks.
    assert not _refusal(cluster, olds, {**news, "server_id": "10"})


def test_other_hetzner_volumes_are_selected_without_a_reboot(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    first, second = (
        cluster.props(
            name, machine_configuration=config_of(name) + "---\n" + yaml.safe_dump(_on_hetzner(id_))
        )
        for id_ in (1, 2)
    )

    assert cluster.preview(NodeWithConfig(), first, second)
    assert cluster.messages == ["UserVolumeConfig/data.provisioning.diskSelector.match (no reboot)"]


def test_the_preview_of_a_larger_volume_shows_a_reboot(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    smaller, larger = (
        cluster.props(
            name, machine_configuration=config_of(name) + "---\n" + yaml.safe_dump(_sized(size))
        )
        for size in ("50GiB", "60GiB")
    )

    assert cluster.preview(NodeWithConfig(), smaller, larger)
    assert cluster.messages == [
        "VolumeConfig/EPHEMERAL.provisioning.maxSize (drained and rebooted)"
    ]


# The change


def test_a_node_that_has_its_config_is_not_touched(cluster: RunningCluster) -> None:
    outs = update(cluster, "demo-worker-1")

    assert cluster.fake.actions == []
    assert outs["pending"] is False


def test_a_new_node_is_only_checked(cluster: RunningCluster) -> None:
    created = NodeWithConfig().create(cluster.props("demo-cp-2"))

    assert created.id == "demo-cp-2"
    assert (created.outs or {})["pending"] is False
    assert cluster.fake.actions == []


def test_a_new_node_cordoned_by_a_killed_run_is_uncordoned(cluster: RunningCluster) -> None:
    cluster.fake.nodes["demo-worker-1"]["metadata"]["annotations"][CORDONED] = "true"
    cluster.fake.nodes["demo-worker-1"]["spec"]["unschedulable"] = True

    NodeWithConfig().create(cluster.props("demo-worker-1"))

    assert cluster.fake.cordoned() == []


def test_a_change_that_needs_no_reboot_is_applied_without_a_drain(cluster: RunningCluster) -> None:
    outs = update(cluster, "demo-worker-1", **config("demo-worker-1", **LABELS))

    assert cluster.fake.actions == ["apply demo-worker-1 no-reboot"]
    assert "planted-value" in cluster.fake.configs["demo-worker-1"]
    assert outs["pending"] is False
    assert cluster.recorded == []


def test_an_unexpected_reboot_fails_the_update_and_appears_in_the_next_preview(
    cluster: RunningCluster,
) -> None:
    # Talos 1.14 applies every change immediately. Older versions reject some.
    name = "demo-worker-1"
    news = cluster.props(name, **config(name, nodeLabels={"note": "needs-a-reboot"}))
    with pytest.raises(OxideError, match="needs a drain and a reboot"):
        NodeWithConfig().update(name, cluster.props(name), news)
    assert cluster.fake.actions == []

    ((_, failed, _),) = cluster.recorded
    assert cluster.preview(NodeWithConfig(), failed, news)
    assert "drained and rebooted" in " ".join(cluster.messages)
    NodeWithConfig().update(name, failed, news)
    assert f"reboot {name}" in cluster.fake.actions


def test_a_change_that_needs_a_reboot_is_staged_on_a_cordoned_node(cluster: RunningCluster) -> None:
    wanted = config("demo-worker-1", **NEEDS_REBOOT)
    update(cluster, "demo-worker-1", **wanted)

    assert cluster.fake.actions == [
        "cordon demo-worker-1",
        "apply demo-worker-1 staged",
        "reboot demo-worker-1",
        "uncordon demo-worker-1",
    ]
    assert cluster.fake.configs["demo-worker-1"] == wanted["machine_configuration"]


def test_etcd_settings_are_staged_and_applied_by_a_reboot(cluster: RunningCluster) -> None:
    # If the config were applied immediately, the next run could not detect the pending reboot.
    update(cluster, "demo-cp-1", **_with_etcd("demo-cp-1"))

    assert cluster.fake.actions == [
        "cordon demo-cp-1",
        "apply demo-cp-1 staged",
        "reboot demo-cp-1",
        "uncordon demo-cp-1",
    ]


def test_a_rebooted_node_is_uncordoned_only_after_it_reports_the_new_boot_id(
    cluster: RunningCluster,
) -> None:
    # Until the kubelet reports, the Node object is as Ready as it was before.
    status = cluster.fake.nodes["demo-worker-1"]["status"]
    cordon_calls: list[str] = []
    set_unschedulable = cluster.fake.set_unschedulable

    def record_call(name: str, unschedulable: bool) -> bool:
        cordon_calls.append(f"{unschedulable} {status['nodeInfo']['bootID']}")
        return set_unschedulable(name, unschedulable)

    cluster.fake.set_unschedulable = record_call  # type: ignore[method-assign]
    update(cluster, "demo-worker-1", **config("demo-worker-1", **NEEDS_REBOOT))

    assert cordon_calls == ["True boot-1", "False boot-2"]


def test_the_running_component_versions_are_kept(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    update(cluster, name, machine_configuration=config_of(name, kubernetes="v1.36.0", **LABELS))

    assert "kubelet:v1.35.4" in cluster.fake.configs[name]
    assert "planted-value" in cluster.fake.configs[name]


def test_a_control_plane_is_not_touched_while_another_is_down(cluster: RunningCluster) -> None:
    cluster.fake.kill("demo-cp-3")

    with pytest.raises(OxideError, match=r"other control planes before demo-cp-1.*demo-cp-3"):
        update(cluster, "demo-cp-1", **config("demo-cp-1", **LABELS))

    assert cluster.fake.actions == []


def test_a_worker_is_not_touched_while_another_of_its_pool_is_down(cluster: RunningCluster) -> None:
    cluster.fake.kill("demo-worker-3")

    with pytest.raises(OxideError, match=r"demo-worker-3 of pool worker not in service"):
        update(cluster, "demo-worker-1", **config("demo-worker-1", **LABELS))

    assert cluster.fake.actions == []


def test_a_change_proceeds_once_the_other_worker_is_ready_again(cluster: RunningCluster) -> None:
    node = cluster.fake.nodes["demo-worker-3"]
    ready = node["status"].pop("conditions")
    cluster.fake.clock.after(30, lambda: node["status"].update(conditions=ready))

    update(cluster, "demo-worker-1", **config("demo-worker-1", **LABELS))

    assert cluster.fake.actions == ["apply demo-worker-1 no-reboot"]


def test_a_config_that_kills_the_kubelet_fails_although_the_node_looks_ready(
    cluster: RunningCluster,
) -> None:
    cluster.fake.before_call["apply-config"] = lambda: cluster.fake.dead_kubelets.add(
        "demo-worker-1"
    )
    broken = {"kubelet": {"image": "ghcr.io/siderolabs/kubelet:v1.35.4", "extraArgs": {"no": "1"}}}

    with pytest.raises(OxideError, match="its kubelet has not reported since the change"):
        update(cluster, "demo-worker-1", **config("demo-worker-1", **broken))

    ((_, outs, _),) = cluster.recorded
    assert outs["pending"] is True


def test_a_control_plane_is_done_when_its_static_pods_run_with_the_new_settings(
    cluster: RunningCluster,
) -> None:
    pod = "kube-apiserver-demo-cp-1"
    cluster.fake.outdated_pods[pod] = "6"
    cluster.fake.clock.after(50, cluster.fake.outdated_pods.clear)

    update(cluster, "demo-cp-1", **config("demo-cp-1", **LABELS))

    assert cluster.fake.clock.now >= 50
    assert any("kube-apiserver has not restarted yet" in text for text in cluster.progress)


# Secrets that were changed on a node


@pytest.mark.parametrize("name", ["demo-cp-1", "demo-worker-1"])
def test_a_secret_that_was_replaced_on_the_node_is_not_reverted(
    cluster: RunningCluster, name: str
) -> None:
    olds = cluster.props(name)
    news = cluster.props(name, **config(name, **LABELS))
    cluster.fake.configs[name] = config_of(name, token="rotated-value")
    life_cycle = NodeWithConfig()
    reason = f"{name} has different secrets than the stack's state: machine.token\\. "

    if "-cp-" in name:
        with pytest.raises(OxideError, match=reason):
            life_cycle.diff(name, olds, news)
    with pytest.raises(OxideError, match=reason) as caught:
        life_cycle.update(name, olds, news)

    assert cluster.fake.actions == []
    assert not [secret for secret in (*SECRETS, "rotated-value") if secret in str(caught.value)]


def test_an_empty_ca_key_equals_a_missing_one(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    cluster.fake.configs[name] = config_of(name, ca={"crt": "a", "key": ""})
    update(cluster, name, **config(name, ca={"crt": "a"}, **LABELS))

    assert cluster.fake.actions == [f"apply {name} no-reboot"]


def test_a_preview_queries_unreachable_control_planes_once(cluster: RunningCluster) -> None:
    cluster.fake.alive.clear()
    commands: list[str] = []
    run = cluster.fake.run
    cluster.fake.run = lambda *args, **options: commands.append(args[0]) or run(*args, **options)

    for name in ("demo-cp-1", "demo-cp-2"):
        news = cluster.props(name, **config(name, **LABELS))
        assert cluster.preview(NodeWithConfig(), cluster.props(name), news)
    assert commands == ["get"]
