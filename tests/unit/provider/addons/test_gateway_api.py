"""The Gateway API CRDs: only pinned files are accepted, and installed CRDs are never downgraded."""

import hashlib
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from pulumi.output import Unknown

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.addons import gateway_crds, gateway_source
from oxide_components.cluster.addons.gateway_source import definitions
from oxide_components.common.facts.versions import CILIUM_GATEWAY_API, CILIUM_KUBERNETES
from oxide_components.errors import ConfigError, OxideError
from oxide_components.provider.addons.gateway_api import GatewayApiLifeCycle
from oxide_components.provider.addons.random_secrets import IpsecKeyLifeCycle, key_text
from oxide_components.provider.identity import cluster_identity
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.certificates import kubeconfig
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle
from tests.support.fakes.pulumi.identities import NEW_CLUSTER, provider
from tests.support.fakes.servers.serving import serving_files

DEFINITION = "kind: CustomResourceDefinition\nmetadata: {name: gateways.example.com}\n"
VERSION = "gateway.networking.k8s.io/bundle-version"
CHANNEL = "gateway.networking.k8s.io/channel"


@pytest.fixture(autouse=True)
def _cache_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "kept").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "kept"))


@pytest.fixture
def url(tmp_path: Path) -> Iterator[str]:
    with serving_files(tmp_path) as root:
        yield f"{root}/crds.yaml"


def test_every_cilium_version_has_pinned_gateway_api_crds() -> None:
    assert CILIUM_GATEWAY_API.keys() == CILIUM_KUBERNETES.keys()
    for version in CILIUM_GATEWAY_API.values():
        kinds = {path.split("/")[1] for path in gateway_source._CHECKSUMS[version]}
        # The CRDs that Cilium's operator requires for Gateways, and the optional TLSRoute.
        assert kinds >= {
            "gatewayclasses",
            "gateways",
            "grpcroutes",
            "httproutes",
            "referencegrants",
            "tlsroutes",
        }


def test_crds_are_read_from_a_local_manifest_without_a_checksum(tmp_path: Path) -> None:
    file = tmp_path / "crds.yaml"
    file.write_text(f"{DEFINITION}---\nkind: ConfigMap\nmetadata: {{name: other}}\n")
    (crd,) = definitions("v1.4.1", str(file), None)
    assert crd.name == "gateways.example.com"


@pytest.mark.parametrize(
    "text",
    ["- just\n- a list\n", "kind: ConfigMap\n", "a: [", "", "kind: CustomResourceDefinition\n"],
)
def test_a_file_without_definitions_is_rejected(tmp_path: Path, text: str) -> None:
    file = tmp_path / "crds.yaml"
    file.write_text(text)
    with pytest.raises(OxideError, match=r"crds\.yaml"):
        definitions("v1.4.1", str(file), None)


def test_a_download_with_the_wrong_checksum_is_rejected(tmp_path: Path, url: str) -> None:
    file = tmp_path / "crds.yaml"
    file.write_text(DEFINITION)
    checksum = hashlib.sha256(DEFINITION.encode()).hexdigest()
    assert definitions("v1.4.1", f"{url}#sha256={checksum}", None)
    with pytest.raises(OxideError, match="is not the file that was pinned"):
        definitions("v1.4.1", f"{url}#sha256={'0' * 64}", None)


def test_a_manifest_is_limited_to_four_mib(tmp_path: Path, url: str) -> None:
    file = tmp_path / "crds.yaml"
    settings = {"cilium": json.dumps({"gatewayApi": True, "gatewayApiManifest": str(file)})}
    file.write_text(DEFINITION.ljust(4 * 2**20))
    ClusterConfig.parse(settings)
    assert definitions("v1.4.1", str(file), None)

    file.write_text(DEFINITION.ljust(4 * 2**20 + 1))

    refusal = "gatewayApiManifest: .* is larger than 4 MiB; use a file"
    with pytest.raises(ConfigError, match=refusal):
        ClusterConfig.parse(settings)
    for source in (str(file), f"{url}#sha256={gateway_source.digest(str(file))}"):
        with pytest.raises(OxideError, match=refusal):
            definitions("v1.4.1", source, None)


def _refusals(olds: dict[str, Any], news: dict[str, Any]) -> list[str]:
    return [
        failure.reason
        for failure in DictLifeCycle(GatewayApiLifeCycle()).check(olds, news).failures
    ]


def test_the_preview_downloads_and_caches_the_crds_for_the_update(tmp_path: Path, url: str) -> None:
    """Regression: their download failed after four workers had been wiped."""
    file = tmp_path / "crds.yaml"
    file.write_text(DEFINITION)
    checksum = hashlib.sha256(DEFINITION.encode()).hexdigest()
    address = f"{url}#sha256={checksum}"
    news = {"version": "v1.4.1", "manifest": address, "kubeconfig": Unknown()}
    assert _refusals({}, news) == []
    # Neither the run nor an unrelated change downloads the file again.
    file.unlink()
    assert definitions("v1.4.1", address, None)
    gone = {**news, "manifest": f"{url}#sha256={'0' * 64}"}
    assert _refusals(gone, gone) == []

    (reason,) = _refusals(news, gone)
    assert "crds.yaml cannot be downloaded" in reason
    assert _refusals({}, {**gone, "version": Unknown()}) == []


@pytest.mark.parametrize("text", ["", "something else"])
def test_a_modified_cache_file_is_downloaded_again(tmp_path: Path, url: str, text: str) -> None:
    file = tmp_path / "crds.yaml"
    file.write_text(DEFINITION)
    checksum = hashlib.sha256(DEFINITION.encode()).hexdigest()
    for _ in range(2):
        assert definitions("v1.4.1", f"{url}#sha256={checksum}", None)
        (cache_file,) = (tmp_path / "kept").iterdir()
        assert cache_file.read_text() == DEFINITION
        cache_file.write_text(text)


def test_the_cache_is_not_written_through_a_symlink(tmp_path: Path, url: str) -> None:
    file = tmp_path / "crds.yaml"
    other = tmp_path / "other"
    file.write_text(DEFINITION)
    other.write_text("mine")
    address = f"{url}#sha256={hashlib.sha256(DEFINITION.encode()).hexdigest()}"
    definitions("v1.4.1", address, None)
    (cache_file,) = (tmp_path / "kept").iterdir()
    cache_file.unlink()
    cache_file.symlink_to(other)

    assert definitions("v1.4.1", address, None)
    assert other.read_text() == "mine"


@pytest.mark.parametrize(
    ("present", "wanted", "expected_reason"),
    [
        ({}, {VERSION: "v1.4.1"}, ""),
        ({VERSION: "v1.3.0"}, {VERSION: "v1.4.1"}, ""),
        ({VERSION: "v1.10.0"}, {VERSION: "v1.4.1"}, "is newer than v1.4.1"),
        ({CHANNEL: "experimental"}, {CHANNEL: "standard"}, "experimental channel"),
        ({CHANNEL: "standard"}, {CHANNEL: "experimental"}, ""),
    ],
)
def test_newer_or_experimental_crds_are_not_overwritten(
    present: dict[str, str], wanted: dict[str, str], expected_reason: str
) -> None:
    reason = gateway_crds._kept_reason(present, wanted)
    assert bool(reason) == bool(expected_reason)
    assert expected_reason in reason


def _with_standard_bundle(
    version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> dict[str, Any]:
    """Fake a cluster whose policy denies the experimental channel, and return the inputs."""

    def crd(version: str, channel: str) -> dict[str, Any]:
        return _crd("tlsroutes", version, channel, "v1")

    def answer(_api: object, _server: str, method: str, *_: object) -> tuple[int, bytes]:
        if method == "GET":
            return 200, json.dumps(crd(version, "standard")).encode()
        message = "ValidatingAdmissionPolicy 'safe' with binding 'bound' denied request: no"
        return 422, json.dumps({"message": message}).encode()

    monkeypatch.setattr(KubernetesApi, "request_to", answer)
    file = tmp_path / "crds.yaml"
    file.write_text(json.dumps(crd("v1.6.1", "experimental")))
    return {"version": "v1.6.1", "manifest": str(file), "kubeconfig": kubeconfig(300)}


def test_a_protected_crd_of_the_right_version_is_kept(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(gateway_crds, "log_warning", lambda _, text: warnings.append(text))
    news = _with_standard_bundle("v1.6.1", tmp_path, monkeypatch)

    assert _refusals({}, news) == []
    DictLifeCycle(GatewayApiLifeCycle()).create(news)

    (warning,) = warnings
    assert "already has version v1.6.1" in warning


def test_a_protected_crd_of_an_older_version_fails_the_preview(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (reason,) = _refusals({}, _with_standard_bundle("v1.5.0", tmp_path, monkeypatch))

    assert "`kubectl delete validatingadmissionpolicybinding bound`" in reason


def test_a_renewed_kubeconfig_does_not_reapply_the_crds() -> None:
    olds = {"version": "v1.4.1", "manifest": None, "digest": None, "kubeconfig": "a"}
    provider = DictLifeCycle(GatewayApiLifeCycle())
    assert not provider.diff("gateway-api", olds, {**olds, "kubeconfig": "b"}).changes
    assert provider.diff("gateway-api", olds, {**olds, "version": "v1.5.0"}).changes
    assert provider.diff("gateway-api", olds, {**olds, "digest": "c"}).changes


def test_an_ipsec_key_is_20_random_bytes_and_changes_with_its_id() -> None:
    number, algorithm, key, bits = key_text(3).split(" ")
    assert (number, algorithm, bits) == ("3+", "rfc4106(gcm(aes))", "128")
    assert len(bytes.fromhex(key)) == 20
    assert key_text(3) != key_text(3)
    provider = DictLifeCycle(IpsecKeyLifeCycle())
    assert not provider.diff("ipsec-key", {"key_id": 3}, {"key_id": 3}).changes
    assert provider.diff("ipsec-key", {"key_id": 3}, {"key_id": 4}).changes


def test_the_preview_applies_crds_only_as_a_dry_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    news = _with_standard_bundle("v1.5.0", tmp_path, monkeypatch)
    queries = []

    def answer(_api: object, _server: str, method: str, url: str, *_: object) -> tuple[int, bytes]:
        if method == "GET":
            return 404, b"{}"
        queries.append(parse_qs(urlsplit(url).query))
        return 200, b"{}"

    monkeypatch.setattr(KubernetesApi, "request_to", answer)

    assert _refusals({}, news) == []
    assert [query.get("dryRun") for query in queries] == [["All"]]


def _kind_in(path):
    return Path(path).name.partition(".")[0]


def _crd(kind, version, channel, served):
    annotations = {VERSION: version, CHANNEL: channel}
    metadata = {"name": f"{kind}.gateway.networking.k8s.io", "annotations": annotations}
    spec = {"versions": [{"name": served, "served": True}]}
    return {"kind": "CustomResourceDefinition", "metadata": metadata, "spec": spec}


@pytest.mark.parametrize(
    ("kind", "channel", "served", "old_version", "is_refused"),
    [
        ("referencegrants", "experimental", "v1beta1", None, True),
        ("referencegrants", "experimental", "v1beta1", "v1.4.1", True),
        ("referencegrants", "experimental", "v1beta1", "v1.6.1", False),
        ("referencegrants", "experimental", "v1", None, False),
        ("referencegrants", "standard", "v1beta1", None, False),
        ("tcproutes", "experimental", "v1alpha2", None, False),
    ],
)
def test_a_kept_crd_that_cilium_cannot_use_stops_only_a_change_of_cilium(
    tmp_path, monkeypatch, kind, channel, served, old_version, is_refused
):
    monkeypatch.setattr(KubernetesApi, "call", lambda *_: _crd(kind, "v1.4.1", channel, served))
    file = tmp_path / "crds.yaml"
    file.write_text(json.dumps(_crd(kind, "v1.6.1", "standard", "v1")))
    news = {
        "version": "v1.6.1",
        "manifest": str(file),
        "kubeconfig": kubeconfig(300),
        "restores": 1,
    }
    olds = {**news, "version": old_version, "restores": None} if old_version else {}

    assert bool(_refusals(olds, news)) == is_refused


def test_the_advice_updates_only_the_crd_that_lacks_v1(tmp_path, monkeypatch):
    installed = {
        "tlsroutes": _crd("tlsroutes", "v1.4.1", "experimental", "v1alpha2"),
        "gateways": _crd("gateways", "v1.4.1", "standard", "v1"),
    }
    monkeypatch.setattr(
        KubernetesApi, "call", lambda _api, _method, path: installed.get(_kind_in(path))
    )
    file = tmp_path / "crds.yaml"
    wanted = (_crd(kind, "v1.6.1", "standard", "v1") for kind in installed)
    file.write_text("\n---\n".join(map(json.dumps, wanted)))
    news = {"version": "v1.6.1", "manifest": str(file), "kubeconfig": kubeconfig(300)}

    (refusal,) = _refusals({}, news)

    (url,) = re.findall(r"-f ([^ `]+)", refusal)
    assert url.endswith("/v1.6.1/config/crd/experimental/gateway.networking.k8s.io_tlsroutes.yaml")


@pytest.mark.parametrize(
    ("installed", "version", "is_refused"),
    [
        (None, "v1.6.1", True),
        (_crd("referencegrants", "v1.4.1", "standard", "v1beta1"), "v1.6.1", True),
        (_crd("referencegrants", "v1.6.1", "standard", "v1"), "v1.6.1", False),
        (None, "v1.4.1", False),
    ],
)
def test_an_old_manifest_is_refused_only_if_cilium_would_lack_a_crd(
    tmp_path, monkeypatch, installed, version, is_refused
):
    monkeypatch.setattr(KubernetesApi, "call", lambda *_: installed)
    file = tmp_path / "crds.yaml"
    file.write_text(json.dumps(_crd("referencegrants", "v1.4.1", "standard", "v1beta1")))
    news = {"version": version, "manifest": str(file), "kubeconfig": kubeconfig(300)}

    refusals = _refusals({}, news)

    assert [text.partition(":")[0] for text in refusals] == [
        "cilium.gatewayApiManifest"
    ] * is_refused


@pytest.mark.parametrize(("served", "count"), [(None, 1), ("v1alpha2", 1), ("v1", 0)])
def test_a_needed_crd_that_the_manifest_omits_gets_a_warning(tmp_path, monkeypatch, served, count):
    """The program can install that CRD itself."""
    warnings = []
    monkeypatch.setattr(gateway_crds, "log_warning", lambda _urn, text: warnings.append(text))

    def installed(_api, _method, path, *_):
        version = served if _kind_in(path) == "tlsroutes" else "v1"
        return version and _crd(_kind_in(path), "v1.4.1", "standard", version)

    monkeypatch.setattr(KubernetesApi, "call", installed)
    file = tmp_path / "crds.yaml"
    file.write_text(json.dumps(_crd("gateways", "v1.6.1", "standard", "v1")))
    news = {"version": "v1.6.1", "manifest": str(file), "kubeconfig": kubeconfig(300)}

    assert _refusals({}, news) == []
    assert [" CRDs tlsroutes," in warning for warning in warnings] == [True] * count


@pytest.mark.parametrize(
    ("inputs", "is_refused"),
    [
        ({"cilium_version": "1.20.6"}, True),
        ({"cilium_version": "1.19.6", "kubernetes_version": "1.35.4"}, False),
        # The snapshot of that cluster can have newer CRDs.
        ({"cilium_version": "1.20.6", "secrets_file": "secrets.yaml"}, False),
    ],
)
def test_an_old_manifest_is_refused_before_a_new_cluster_has_servers(
    tmp_path, monkeypatch, inputs, is_refused
):
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _talos_version: None)
    file = tmp_path / "crds.yaml"
    file.write_text(json.dumps(_crd("referencegrants", "v1.4.1", "standard", "v1beta1")))

    failures = provider.check({}, {**NEW_CLUSTER, **inputs, "gateway_api": str(file)}).failures

    assert ["CRDs referencegrants in" in entry.reason for entry in failures] == [True] * is_refused
