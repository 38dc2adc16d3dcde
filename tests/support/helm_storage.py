"""A fake of the Secrets in which Helm stores a release's revisions."""

import base64
import copy
import gzip
import json
from collections.abc import Mapping
from typing import Any

from oxide_components.clients.kubernetes.helm_history import NEXT_IS_OURS


class Storage:
    """Secrets of one namespace, as the API server keeps them."""

    def __init__(
        self, *statuses: str, ours: bool = True, config: Mapping[str, Any] | None = None
    ) -> None:
        self.secrets: dict[str, dict[str, Any]] = {}
        for number, status in enumerate(statuses, start=1):
            announced = ours and number < len(statuses)
            self.secrets[f"sh.helm.release.v1.cilium.v{number}"] = {
                "metadata": {
                    "name": f"sh.helm.release.v1.cilium.v{number}",
                    "creationTimestamp": "2026-01-01T12:00:00Z",
                    "resourceVersion": str(number),
                    "labels": {"owner": "helm", "version": str(number), "status": status},
                    "annotations": {NEXT_IS_OURS: str(number + 1)} if announced else {},
                },
                "data": {"release": _packed(status, f"kind: Made{number}\n", config)},
            }

    def items(self, _path: str) -> list[dict[str, Any]]:
        secrets = self.secrets.values()
        return copy.deepcopy(
            [secret for secret in secrets if secret["metadata"]["labels"].get("owner")]
        )

    def request(
        self, method: str, path: str, body: Mapping[str, Any] | None = None, _type: str = ""
    ) -> tuple[int, bytes]:
        name = path.rsplit("/", 1)[-1]
        if name not in self.secrets:
            return 404, b"{}"
        secret = self.secrets[name]
        if method == "DELETE":
            del self.secrets[name]
        if method == "PATCH" and body is not None:
            metadata = body.get("metadata", {})
            if metadata.get("resourceVersion", "") not in (
                "",
                secret["metadata"]["resourceVersion"],
            ):
                return 409, b"{}"
            for part in ("labels", "annotations"):
                secret["metadata"][part].update(metadata.get(part, {}))
            secret["data"].update(body.get("data", {}))
        return 200, json.dumps(secret).encode()

    def statuses(self) -> list[str]:
        """Status of each revision; label and content must agree."""
        statuses = []
        for secret in self.secrets.values():
            status = secret["metadata"]["labels"]["status"]
            assert stored_release(secret)["info"]["status"] == status
            statuses.append(status)
        return statuses

    def manifest(self, number: int) -> str:
        return str(stored_release(self.secrets[f"sh.helm.release.v1.cilium.v{number}"])["manifest"])


def _packed(status: str, manifest: str, config: Mapping[str, Any] | None) -> str:
    info = {"status": status, "description": ""}
    release = {"info": info, "manifest": manifest, "config": config}
    return base64.b64encode(base64.b64encode(gzip.compress(json.dumps(release).encode()))).decode()


def stored_release(secret: dict[str, Any]) -> dict[str, Any]:
    text = base64.b64decode(base64.b64decode(secret["data"]["release"]))
    release: dict[str, Any] = json.loads(gzip.decompress(text))
    return release
