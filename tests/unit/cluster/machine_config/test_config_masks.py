"""No secret appears in a masked machine config or diff, and everything else does."""

import re
from typing import Any

import pytest

from oxide_components.cluster.machine_config.config_masks import Masks, plain_diff
from oxide_components.common.formats import go_yaml
from tests.support.secret_patches import (
    CONTROL_PLANE_PATCH,
    PLANTED,
    STORED_AS_SECRET,
    WITHOUT_REBOOT,
)

MASK = "[secret]"


def _nested(path: str, value: object) -> str:
    """Return a document with one value. A kind may precede the path: `Kind/key.key`."""
    kind, _, keys = path.rpartition("/")
    document: Any = value
    for key in reversed(keys.split(".")):
        document = {key: document}
    return go_yaml.dump({"kind": kind, **document} if kind else document)


@pytest.mark.parametrize("config", [WITHOUT_REBOOT, CONTROL_PLANE_PATCH], ids=["kinds", "main"])
def test_plain_patches_lose_their_secrets_and_keep_their_keys(config: str) -> None:
    masked = Masks(()).config(config)

    assert PLANTED not in masked
    assert [path for path, *_ in go_yaml.scalars(masked)] == [
        path for path, *_ in go_yaml.scalars(config)
    ]


@pytest.mark.parametrize(
    ("path", "value"),
    [
        # The secrets that Talos generates, and each field that its `Redact` methods cover.
        ("machine.token", "planted"),
        ("machine.ca.key", "planted"),
        ("cluster.id", "planted"),
        ("cluster.secretboxEncryptionSecret", "planted"),
        ("cluster.etcd.ca.crt", "planted"),
        ("machine.systemDiskEncryption.state.keys", [{"static": {"passphrase": "planted"}}]),
        ("machine.network.interfaces", [{"vip": {"hcloud": {"apiToken": "planted"}}}]),
        ("KubeAPIServerCAConfig/issuingCA.key", "planted"),
        ("KubeServiceAccountConfig/issuer.privateKey", "planted"),
        ("KubeEtcdEncryptionConfig/config.resources", [{"keys": [{"secret": "planted"}]}]),
        ("SideroLinkConfig/apiUrl", "https://omni.example.com?jointoken=planted"),
        ("SideroLinkConfig/uniqueToken", "planted"),
        ("RegistryTLSConfig/clientIdentity.key", "planted"),
        ("RegistryAuthConfig/auth", "planted"),
        ("DiscoveryIdentityConfig/clusterSecret", "planted"),
        # Fields that Talos does not treat as secret.
        ("EnvironmentConfig/variables.LICENCE", "planted"),
        ("KubeStaticPodConfig/pod.httpGet.httpHeaders", [{"name": "X-Id", "value": "planted"}]),
        ("machine.kubelet.extraConfig.staticPodURLHeader.Authorization", ["Basic planted"]),
        ("cluster.apiServer.env.LICENCE", "planted"),
        ("cluster.apiServer.extraArgs.oidc-client-secret", "planted"),
        ("machine.nodeAnnotations.db-pass", 12345678),
        ("machine.install.extraKernelArgs", ["talos.environment=LICENCE=planted"]),
        ("machine.install.extraKernelArgs", ["vendor.api_key=planted"]),
        ("machine.nodeAnnotations.note", "first line\nplanted"),
        ("machine.nodeAnnotations.note", "https://hooks.example.com/plantedA1b2C3d4E5f6G7h8I9"),
    ],
)
def test_a_secret_is_masked(path: str, value: object) -> None:
    masked = Masks(()).config(_nested(path, value))

    assert MASK in masked
    assert not re.search("planted|12345678", masked)


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("machine.install.image", f"factory.talos.dev/hcloud-installer/{'3765a' * 12}ffff:v1.14.1"),
        ("machine.kubelet.image", f"ghcr.io/siderolabs/kubelet@sha256:{'0a' * 32}"),
        ("machine.kubelet.extraConfig.registerWithTaints", [{"key": "gpu", "value": "yes"}]),
        ("machine.ca.key", ""),
        ("cluster.controlPlane.endpoint", "https://api.prod.internal:6443"),
        ("WireguardConfig/peers", [{"publicKey": "public"}]),
    ],
)
def test_an_ordinary_value_is_shown(path: str, value: object) -> None:
    config = _nested(path, value)

    assert Masks(["a-secret-of-the-stack"]).config(config) == config


def test_a_secret_patch_is_masked_even_where_talos_has_rewritten_it() -> None:
    patch = f"{STORED_AS_SECRET}    bootTimeout: 90s\n"
    config = f"{STORED_AS_SECRET}    bootTimeout: 1m30s\n  type: worker\n  sysctls: {{a.b: '1'}}\n"

    assert go_yaml.load(Masks([patch]).config(config))["machine"] == {
        "nodeAnnotations": {MASK: MASK},
        "time": {"servers": [MASK], "bootTimeout": MASK},
        "type": "worker",
        "sysctls": {"a.b": "1"},
    }


def test_a_secret_value_is_masked_inside_of_other_values_and_keys() -> None:
    config = _nested("machine.nodeLabels", {"a": "x-planted-y", "planted.io/b": "c", "d": "pin"})

    assert go_yaml.load(Masks([PLANTED, "pin"]).config(config))["machine"]["nodeLabels"] == {
        "a": MASK,
        MASK: "c",
        "d": MASK,
    }


def _changed(live: str, desired: str, *secrets: str, earlier: str = "") -> list[str]:
    lines = Masks(secrets).diff(live, desired, Masks([earlier]))
    assert PLANTED not in "".join(lines)
    return [" ".join(line.split()) for line in lines if line[0] in "+-"]


def test_a_diff_ignores_order_quotes_and_empty_values() -> None:
    live = "kind: A\n---\nmachine: {type: 'worker', network: {}, token: planted}"

    assert _changed(live, "machine: {token: planted, type: worker}\n---\nkind: A") == []


def test_a_diff_shows_both_sides_of_an_ordinary_value() -> None:
    live, desired = (_nested("machine.sysctls.a", value) for value in ("low", "high"))

    assert _changed(live, desired) == ["- a: low", "+ a: high"]


def test_a_diff_shows_which_secret_changes() -> None:
    desired = WITHOUT_REBOOT.replace("planted-password", "planted-new")

    assert _changed(WITHOUT_REBOOT, desired) == [f"-password: '{MASK}'", f"+password: '{MASK}'"]


@pytest.mark.parametrize(
    ("before", "after", "secrets"),
    [
        ({"a": "planted-old"}, {"a": "planted-new"}, ["planted-new"]),
        ({"a": "planted-old", "b": "kept"}, {"b": "kept"}, []),
        ({"a": ["kept", "planted-old"]}, {"a": ["kept"]}, []),
    ],
    ids=["rotated", "removed", "removed from a list"],
)
def test_a_diff_masks_a_secret_that_the_stack_no_longer_has(
    before: object, after: object, secrets: list[str]
) -> None:
    live, desired = (
        _nested("machine.nodeAnnotations", annotations) for annotations in (before, after)
    )
    lines = _changed(live, desired, *secrets)

    assert lines
    assert all(MASK in line for line in lines)
    assert "planted-old" in "".join(plain_diff(live, desired))


def test_a_diff_masks_the_secret_patch_that_a_plain_one_replaces() -> None:
    earlier = _nested("machine.nodeAnnotations", {"a.io/planted": "x", "b.io/c": "planted"})
    desired = _nested("machine.nodeAnnotations", {"b.io/c": "open"})

    assert _changed(earlier, desired, earlier=earlier) == [
        f"- '{MASK}': '{MASK}'",
        f"- b.io/c: '{MASK}'",
        "+ b.io/c: open",
    ]
