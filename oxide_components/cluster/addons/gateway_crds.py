"""Downloads, checks and applies the Gateway API CRDs."""

import hashlib
import os
import re
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from oxide_components.clients.downloads import download
from oxide_components.clients.kubernetes.api import (
    QUICK_API_TIMEOUT,
    AdmissionPolicyError,
    KubernetesApi,
)
from oxide_components.clients.kubernetes.kinds import CustomResourceDefinition
from oxide_components.common.facts.versions import parse
from oxide_components.common.formats import go_yaml
from oxide_components.common.process.progress import log_progress, log_warning
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.errors import OxideError
from oxide_components.redaction import redacted, without_credentials
from oxide_components.settings.checks.manifest_size import MAX_MANIFEST_SIZE, oversized_manifest

_VERSION: Final = "gateway.networking.k8s.io/bundle-version"
_CHANNEL: Final = "gateway.networking.k8s.io/channel"
_SOURCE: Final = "https://raw.githubusercontent.com/kubernetes-sigs/gateway-api/{}/config/crd/{}/gateway.networking.k8s.io_{}.yaml"

_OFFICIAL: Final = "kubernetes-sigs/gateway-api"

_ALWAYS_V1: Final = ("gatewayclasses", "gateways", "grpcroutes", "httproutes")
_NEEDED_AS_V1: Final[Mapping[str, Sequence[str]]] = {
    "v1.3.0": _ALWAYS_V1,
    "v1.4.1": _ALWAYS_V1,
    "v1.6.1": (*_ALWAYS_V1, "backendtlspolicies", "referencegrants", "tlsroutes"),
}
"""Without their version v1, Cilium's operator starts no Gateway controller (`RequiredGVKs`)."""

_CHECKSUMS: Final[Mapping[str, Mapping[str, str]]] = {
    "v1.3.0": {
        "standard/gatewayclasses": "7c8ee2c1878d9dcc6ba106181e3d14d7eaa520ec070233d62f3aa0d674d19450",
        "standard/gateways": "c949e7c3951227b92a582817a7a660558ce0fb94c081da264b4e2bbe4a1e5387",
        "standard/grpcroutes": "5867279c3cfd77377fe7e9255b22751f17592242b9b5e7485c74b13b268d13c5",
        "standard/httproutes": "a4ecf600c7e0bfd3cdb24e6411938d9b330117a26675f303cc6d9a407cb257d1",
        "standard/referencegrants": "7587b2e7e5b1b9a26717b3ef8142f64e6600637eadf481a6bd0031740644b495",
        "experimental/tlsroutes": "2bc865fedfc13c4f555e14b50cc27e703a54103e011daf653aae51f733ecae3a",
    },
    "v1.4.1": {
        "standard/gatewayclasses": "7d958ad3965ea4a4996616846d9ecaf1fededbf9351b9752b8b85973936ae8c8",
        "standard/gateways": "a02ea425fc901f197b668c9ddd56375e1f6896994914c6e6b9b4fdb85cf3ba6e",
        "standard/grpcroutes": "b72068b42cb32051ca609e5a8dfefb16904d164abe2e71d9f3c776fae41c4dab",
        "standard/httproutes": "98c6777c22309d319292e9c288ee632006c9ffdd4272383d6f9dffa3fbccaf14",
        "standard/referencegrants": "d74fc2f8e90094f4c4d6dc13a2d720011a40e30e5640b3e2a2051fac820f6584",
        "experimental/tlsroutes": "1dee8d7e1a56dadf0e88466bfef8a8afc5664a94e95d6b2fb812f03d0b198748",
    },
    "v1.6.1": {
        "standard/gatewayclasses": "53710048ba26f8620eed59d5e51b157ecf040daf5c6eef31a4b991e0808c4be5",
        "standard/gateways": "25b885f5870b8fff1ae82efa2628b2761cef3745900c2aecf8fb76629a01255a",
        "standard/grpcroutes": "53a8d029da8f07e55d3fa58a5cf6de5950dab19fbb8d6a8082fb5e51ca5ef6fc",
        "standard/httproutes": "a424a0d6c953b162e71d1d97bb7e75012d8f1ac264e7274f2763d1b96ab39852",
        "standard/referencegrants": "8c645e9333cfa67790cc2a53e0c00076f88b2bd4230d2b49688c78bc34f9b2c3",
        "standard/backendtlspolicies": "0d48c9e4b53dd9510cf615b9b1192d9d7afb07a1cc0498c9515627cb1c075419",
        "standard/listenersets": "bf4d4b02564999b2558b96e31465129895db9b3a8adfb90adb9c80eac52a3a70",
        "standard/tcproutes": "d5104d0cf30e924f5e3c9e2e76abd46876401c34ca33b9e79321523eee78c7f6",
        "standard/udproutes": "4b80684c2bf8ef4b0a2a3ab45164ac9f96258fc69912645ff50ced595b0aa6de",
        # Use the experimental CRD: the standard one dropped v1alpha2, without which Cilium 1.19's
        # operator crashes. Cilium 1.19 is still running when an upgrade updates the CRDs, and runs
        # again after a rollback.
        "experimental/tlsroutes": "c7fcddb73966fc83ad7001eff8bb910d8a640c7c1f280254e88b93541fc9a82b",
    },
}
"""The SHA-256 of each CRD that Cilium needs, by Gateway API version and `channel/kind`.

Source: the files at the tags of kubernetes-sigs/gateway-api.
"""


@record
class GatewayApiProps(Properties):
    """The version and source of a cluster's Gateway API CRDs."""

    version: str
    """Version of the Gateway API, such as v1.4.1."""
    manifest: str | None = None
    """
    The path of a YAML file with the CRDs, or the URL of such a file, ending in `#sha256=CHECKSUM`.
    If None, the CRDs are downloaded from kubernetes-sigs/gateway-api.
    """
    digest: str | None = None
    """
    The SHA-256 of the file `manifest`, if it is a local file. It makes a change of the file's
    content trigger an update.
    """
    kubeconfig: Secret = ""
    restores: int | None = None
    """Changes after a restore, whose snapshot can lack the CRDs or have older ones."""


def digest(manifest: str | None) -> str | None:
    """Return the SHA-256 of a local manifest, or None if `manifest` is a URL or not set."""
    if manifest is None or "://" in manifest:
        return None
    with open(manifest, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def definitions(
    version: str, manifest: str | None, urn: str | None
) -> list[CustomResourceDefinition]:
    """Load the CRDs from a file, a URL or the official repository.

    Raises OxideError if a file is unavailable or its checksum does not match.
    """
    if manifest is None:
        texts = [
            _download(_SOURCE.format(version, *path.split("/")), checksum, urn)
            for path, checksum in _CHECKSUMS[version].items()
        ]
    elif "://" in manifest:
        address, checksum = manifest.split("#sha256=")
        texts = [_download(address, checksum, urn)]
    else:
        try:
            with open(manifest, "rb") as file:
                texts = [file.read(MAX_MANIFEST_SIZE + 1)]
        except OSError as error:
            raise OxideError(f"{manifest} cannot be read: {error.strerror}") from None
        _check_size(texts[0], manifest)
    try:
        documents = filter(None, [*go_yaml.load_all(text) for text in texts])
        crds = [
            CustomResourceDefinition(document)
            for document in documents
            if document["kind"] == "CustomResourceDefinition"
        ]
    except go_yaml.YAMLError, TypeError, KeyError:
        raise OxideError(f"{_shown(manifest)} is not a file of Kubernetes objects") from None
    if not crds:
        raise OxideError(f"{_shown(manifest)} contains no CustomResourceDefinition")
    if not all(crd.name and isinstance(crd.name, str) for crd in crds):
        raise OxideError(f"{_shown(manifest)} contains a CustomResourceDefinition without a name")
    return crds


def crd_source(manifest: str | None) -> str:
    return manifest or _OFFICIAL


def unavailable_reason(version: str, source: str, urn: str | None) -> str | None:
    """Return an error message if the CRDs cannot be loaded from `source`, else None."""
    try:
        definitions(version, None if source == _OFFICIAL else source, urn)
    except OxideError as error:
        return str(error)
    return None


def new_cluster_reason(version: str, source: str, urn: str | None) -> str | None:
    """Return an error message if the CRDs of `source` alone are too old for Cilium, else None."""
    if source == _OFFICIAL:
        return None
    return outdated_reason(GatewayApiProps(version=version, manifest=source, urn=urn))


def _download(address: str, checksum: str, urn: str | None) -> bytes:
    """Download a file and verify its checksum.

    The file is cached in the temporary directory, so that the update reuses the preview's download.
    """
    kept = Path(tempfile.gettempdir()) / f"oxide-{os.getuid()}-{checksum}.yaml"
    with suppress(OSError):
        if hashlib.sha256(cached := kept.read_bytes()).hexdigest() == checksum:
            return cached
    log_progress(urn, f"fetching {_shown(address)}")
    try:
        text = download(address, max_bytes=MAX_MANIFEST_SIZE + 1, timeout=60)
    except OSError as error:
        reason = redacted(str(error), [address])
        raise OxideError(
            f"{_shown(address)} cannot be downloaded: {reason}; set cilium.gatewayApiManifest to "
            "a file with the CRDs"
        ) from None
    _check_size(text, address)
    if hashlib.sha256(text).hexdigest() != checksum:
        raise OxideError(
            f"{_shown(address)} is not the file that was pinned: its SHA-256 differs. If the "
            "download was cut off, try again; otherwise set cilium.gatewayApiManifest to a file "
            "that you trust"
        )
    with suppress(OSError):
        # Create a new file: an existing one could be a symlink that another user has put there.
        kept.unlink(missing_ok=True)
        with kept.open("xb") as file:
            file.write(text)
    return text


def _check_size(content: bytes, source: str) -> None:
    if len(content) > MAX_MANIFEST_SIZE:
        raise OxideError(oversized_manifest(_shown(source)).text())


def _shown(source: str | None) -> str:
    """Shorten a URL to its host and file name for messages, because the rest may hold a token."""
    text = without_credentials(source or _OFFICIAL)
    return re.sub(r"(://[^/]*/)[^?#]+(/[^/]*)", r"\1...\2", text)


class _DeniedError(OxideError):
    """An admission policy rejects a CRD that Cilium needs."""


def outdated_reason(props: GatewayApiProps) -> str | None:
    """Name the CRDs with which Cilium could not work after the update. Warn of omitted ones."""
    try:
        lacking = _crds_without_v1(props)
        provided = {
            definition.name.partition(".")[0]: definition
            for definition in definitions(props.version, props.manifest, props.urn)
        }
    except OxideError:
        return None
    kept, applied, omitted = [], [], []
    for kind, installed in lacking.items():
        if kind not in provided:
            omitted.append(kind)
        elif not provided[kind].serves("v1"):
            applied.append(kind)
        elif installed and _kept_reason(installed.annotations, provided[kind].annotations):
            kept.append(kind)
    _warn_of_omitted(props, omitted)
    harm = "lack the version v1, without which Cilium serves no Gateway"
    if applied:
        return (
            f"cilium.gatewayApiManifest: the CRDs {', '.join(applied)} in {_shown(props.manifest)} "
            f"{harm}. Use the CRDs of Gateway API {props.version}, or remove the setting"
        )
    if kept:
        files = " ".join(
            f"-f {_SOURCE.format(props.version, 'experimental', kind)}" for kind in kept
        )
        return (
            f"the cluster's experimental Gateway API CRDs {', '.join(kept)} {harm}. Oxide does not "
            "replace them, because the standard channel would remove fields. Run "
            f"`kubectl apply --server-side --force-conflicts {files}`, and then `pulumi up`"
        )
    return None


def _warn_of_omitted(props: GatewayApiProps, omitted: Sequence[str]) -> None:
    """Only warn, because the same program may install the CRDs."""
    if omitted:
        log_warning(
            props.urn,
            f"cilium.gatewayApiManifest: {_shown(props.manifest)} lacks the CRDs "
            f"{', '.join(omitted)}, without which Cilium serves no Gateway. Add those of Gateway "
            f"API {props.version}, unless you install them in another way",
        )


def _crds_without_v1(props: GatewayApiProps) -> dict[str, CustomResourceDefinition | None]:
    """Return each needed kind that the cluster does not serve as v1, with its CRD if it has one."""
    kinds = _NEEDED_AS_V1.get(props.version, ())
    if not props.kubeconfig:
        return dict.fromkeys(kinds)
    api = KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT)
    installed = {
        kind: api.get(CustomResourceDefinition, f"{kind}.gateway.networking.k8s.io")
        for kind in kinds
    }
    return {kind: crd for kind, crd in installed.items() if not (crd and crd.serves("v1"))}


def denied_reason(props: GatewayApiProps) -> str | None:
    """Apply the CRDs as a dry run. Other errors may be temporary, so the update reports them."""
    try:
        api = KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT)
        for definition in definitions(props.version, props.manifest, props.urn):
            apply_or_keep(api, definition, is_trial=True)
    except OxideError as error:
        return str(error) if isinstance(error, _DeniedError) else None
    return None


def apply_or_keep(
    api: KubernetesApi, definition: CustomResourceDefinition, *, is_trial: bool = False
) -> str | None:
    """Apply a CRD, or return the reason why the cluster keeps the CRD that it has."""
    installed = api.get(CustomResourceDefinition, definition.name)
    present = installed.annotations if installed else {}
    wanted = definition.annotations
    if reason := _kept_reason(present, wanted):
        return reason
    try:
        api.apply(definition, is_trial=is_trial)
    except AdmissionPolicyError as error:
        if _VERSION in wanted and present.get(_VERSION) == wanted[_VERSION]:
            return (
                f"the cluster already has version {wanted[_VERSION]}, and the admission policy "
                f"{error.policy} does not allow the {wanted.get(_CHANNEL)} channel's CRD"
            )
        raise _DeniedError(
            f"the cluster's admission policy {error.policy} rejects the Gateway API CRD "
            f"{definition.name} that Cilium needs. To disable the policy, run `kubectl delete "
            f"validatingadmissionpolicybinding {error.binding}`, and then `pulumi up`"
        ) from None
    return None


def _kept_reason(present: Mapping[str, str], wanted: Mapping[str, str]) -> str:
    present_version, wanted_version = (
        parse(markers.get(_VERSION, "").removeprefix("v")) for markers in (present, wanted)
    )
    if (
        present_version is not None
        and wanted_version is not None
        and present_version.numbers > wanted_version.numbers
    ):
        return (
            f"the cluster has version {present[_VERSION]}, which is newer than {wanted[_VERSION]}"
        )
    if present.get(_CHANNEL) == "experimental" and wanted.get(_CHANNEL) == "standard":
        return (
            "the cluster has this CRD from the experimental channel, and the standard channel's "
            "CRD would remove fields"
        )
    return ""
