"""Load the Gateway API CRDs from a file, a URL or the official repository."""

import hashlib
import os
import re
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from oxide_components.clients.downloads import download
from oxide_components.clients.kubernetes.kinds import CustomResourceDefinition
from oxide_components.common.formats import go_yaml
from oxide_components.common.process.progress import log_progress
from oxide_components.errors import OxideError
from oxide_components.messages.redaction import redacted, without_credentials
from oxide_components.settings.checks.manifest_size import MAX_MANIFEST_SIZE, oversized_manifest

SOURCE_URL: Final = "https://raw.githubusercontent.com/kubernetes-sigs/gateway-api/{}/config/crd/{}/gateway.networking.k8s.io_{}.yaml"

OFFICIAL: Final = "kubernetes-sigs/gateway-api"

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
            _download(SOURCE_URL.format(version, *path.split("/")), checksum, urn)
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
        raise OxideError(f"{shown(manifest)} is not a file of Kubernetes objects") from None
    if not crds:
        raise OxideError(f"{shown(manifest)} contains no CustomResourceDefinition")
    if not all(crd.name and isinstance(crd.name, str) for crd in crds):
        raise OxideError(f"{shown(manifest)} contains a CustomResourceDefinition without a name")
    return crds


def crd_source(manifest: str | None) -> str:
    return manifest or OFFICIAL


def unavailable_reason(version: str, source: str, urn: str | None) -> str | None:
    """Return an error message if the CRDs cannot be loaded from `source`, else None."""
    try:
        definitions(version, None if source == OFFICIAL else source, urn)
    except OxideError as error:
        return str(error)
    return None


def _download(address: str, checksum: str, urn: str | None) -> bytes:
    """Download a file and verify its checksum.

    The file is cached in the temporary directory, so that the update reuses the preview's download.
    """
    kept = Path(tempfile.gettempdir()) / f"oxide-{os.getuid()}-{checksum}.yaml"
    with suppress(OSError):
        if hashlib.sha256(cached := kept.read_bytes()).hexdigest() == checksum:
            return cached
    log_progress(urn, f"fetching {shown(address)}")
    try:
        text = download(address, max_bytes=MAX_MANIFEST_SIZE + 1, timeout=60)
    except OSError as error:
        reason = redacted(str(error), [address])
        raise OxideError(
            f"{shown(address)} cannot be downloaded: {reason}; set cilium.gatewayApiManifest to "
            "a file with the CRDs"
        ) from None
    _check_size(text, address)
    if hashlib.sha256(text).hexdigest() != checksum:
        raise OxideError(
            f"{shown(address)} is not the file that was pinned: its SHA-256 differs. If the "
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
        raise OxideError(oversized_manifest(shown(source)).text())


def shown(source: str | None) -> str:
    """Shorten a URL to its host and file name for messages, because the rest may hold a token."""
    text = without_credentials(source or OFFICIAL)
    return re.sub(r"(://[^/]*/)[^?#]+(/[^/]*)", r"\1...\2", text)
