"""The Secrets in which Helm stores a release's revisions."""

import base64
import gzip
import json
from collections.abc import Mapping
from typing import Any

from oxide_components.clients.kubernetes.helm_history import NEXT_IS_OURS
from tests.support.fakes.kubernetes.stored_objects import SYSTEM, StoredObjects

SECRETS = f"{SYSTEM}/secrets"


class Storage(StoredObjects):
    """A cluster with one revision of the release `cilium` for each status."""

    def __init__(
        self, *statuses: str, ours: bool = True, config: Mapping[str, Any] | None = None
    ) -> None:
        super().__init__()
        for number, status in enumerate(statuses, start=1):
            announced = ours and number < len(statuses)
            self.objects[f"{SECRETS}/sh.helm.release.v1.cilium.v{number}"] = {
                "metadata": {
                    "name": f"sh.helm.release.v1.cilium.v{number}",
                    "creationTimestamp": "2026-01-01T12:00:00Z",
                    "resourceVersion": str(number),
                    "labels": {
                        "owner": "helm",
                        "name": "cilium",
                        "version": str(number),
                        "status": status,
                    },
                    "annotations": {NEXT_IS_OURS: str(number + 1)} if announced else {},
                },
                "data": {"release": _packed(status, f"kind: Made{number}\n", config)},
            }

    @property
    def secrets(self) -> dict[str, dict[str, Any]]:
        return self.named(SECRETS)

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
