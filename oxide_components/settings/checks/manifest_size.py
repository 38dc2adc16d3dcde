"""The size limit of `cilium.gatewayApiManifest`, for local files and for downloads."""

from typing import Final

from oxide_components.errors import ONLY_NEW, Problem

MAX_MANIFEST_SIZE: Final = 4 * 2**20


def oversized_manifest(shown_source: str) -> Problem:
    reason = f"is larger than {MAX_MANIFEST_SIZE // 2**20} MiB"
    fix = "use a file that has only the Gateway API CRDs"
    return Problem("cilium.gatewayApiManifest", shown_source, reason, fix, level=ONLY_NEW)
