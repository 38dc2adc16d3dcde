"""The history of a Helm release, in which killed and failed operations keep Helm from continuing."""

import base64
import binascii
import gzip
import json
import zlib
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import quote

from oxide_components.errors import OxideError

from .api import MERGE_PATCH, KubernetesApi, refusal_text

NAMESPACE = "kube-system"
"""Namespace of all add-ons; the only one whose pods Talos lets use the host's network."""

_SECRETS = f"/api/v1/namespaces/{NAMESPACE}/secrets"

NEXT_IS_OURS = "oxide/next-revision"
"""Annotation of a revision: the number of the one after it that a `pulumi up` was about to make."""

_DEPLOYED = "deployed"
_FAILED = "failed"
_SUPERSEDED = "superseded"
_UNFINISHED = frozenset({"pending-install", "pending-upgrade", "pending-rollback"})


def owned_by(release: str) -> dict[str, dict[str, str | None]]:
    """Return the metadata by which Helm recognizes an object of a release."""
    return {
        "labels": {"app.kubernetes.io/managed-by": "Helm"},
        "annotations": {
            "meta.helm.sh/release-name": release,
            "meta.helm.sh/release-namespace": NAMESPACE,
        },
    }


class Revision:
    """One entry of a release's history, from the Secret that holds it."""

    def __init__(self, secret: Mapping[str, Any]) -> None:
        self._secret = secret
        self.metadata = secret["metadata"]
        self.number = int(self.metadata["labels"]["version"])
        self.status: str = self.metadata["labels"].get("status", "unknown")
        annotations = self.metadata.get("annotations") or {}
        self.next_is_ours: bool = annotations.get(NEXT_IS_OURS) == str(self.number + 1)

    @property
    def release(self) -> dict[str, Any]:
        """What Helm has written: compressed JSON, as Base64 twice, since its own text is Secret data again."""
        try:
            packed = base64.b64decode(base64.b64decode(self._secret["data"]["release"]))
            release: dict[str, Any] = json.loads(gzip.decompress(packed))
        except (binascii.Error, OSError, EOFError, zlib.error, ValueError):
            raise OxideError(
                "Helm's history cannot be read; look at it with `helm history`"
            ) from None
        return release


class HelmHistory:
    """The revisions of one release."""

    def __init__(self, api: KubernetesApi, release: str) -> None:
        self._api, self._release = api, release

    def revisions(self) -> list[Revision]:
        """All revisions, oldest first."""
        selector = quote(f"owner=helm,name={self._release}")
        items = self._api.items(f"{_SECRETS}?labelSelector={selector}")
        return sorted(map(Revision, items), key=lambda revision: revision.number)

    def values(self) -> dict[str, Any]:
        """Values that the newest revision was given; none without a revision."""
        revisions = self.revisions()
        return (revisions[-1].release.get("config") or {}) if revisions else {}

    def share(self, secrets: Mapping[str, bool]) -> None:
        """
        Let Helm take these Secrets for its own, where they exist: it refuses a chart that has what somebody else has written.

        Each name tells whether Helm keeps the Secret when the chart no longer has it, because somebody else renews it then.
        """
        for name, is_kept in secrets.items():
            metadata = owned_by(self._release)
            metadata["annotations"]["helm.sh/resource-policy"] = "keep" if is_kept else None
            self._api.request("PATCH", f"{_SECRETS}/{name}", {"metadata": metadata}, MERGE_PATCH)

    def clear_for_install(self) -> list[str]:
        """
        Forget a release that the state does not know, because Helm installs nothing beside it.

        Its objects stay and belong to the next revision. Returns what was done, one line per revision.
        """
        done = []
        for revision in self.revisions():
            self._change(revision, "DELETE")
            done.append(f"forgot revision {revision.number} of {self._release} ({revision.status})")
        return done

    def clear_for_upgrade(
        self, now: datetime, abandoned_after: timedelta, end_orphans: Callable[[], object]
    ) -> list[str]:
        """
        Let the next upgrade start from what the last one has really applied, however that ended.

        Beside an unfinished operation Helm refuses every other one. After a failed one it compares with the last revision that
        was deployed, and keeps whatever the failed one has changed since.

        An unfinished operation counts as killed if a `pulumi up` has begun it: two of them cannot run at once on a stack.
        One that a person has begun with Helm is refused until it is older than `abandoned_after`.
        `end_orphans` ends what a killed run on this machine has left running. Returns what was done, one line per revision.
        """
        revisions = self.revisions()
        killed = revisions[-1] if revisions and revisions[-1].status in _UNFINISHED else None
        if killed:
            ours = len(revisions) > 1 and revisions[-2].next_is_ours
            began = datetime.fromisoformat(killed.metadata["creationTimestamp"])
            if not ours and now < (free := began.astimezone(UTC) + abandoned_after):
                raise OxideError(
                    f"Helm is at work on {self._release} (revision {killed.number}, {killed.status}), and not for this stack; "
                    f"run `pulumi up` again when it has ended, or after {free:%Y-%m-%d %H:%M} UTC, when it counts as killed"
                )
            end_orphans()
            # One that has just been ended may have written to it, or come to its end.
            revisions = self.revisions()
        if not revisions:
            return []
        *before, last = revisions
        if last.status == _FAILED or last.status in _UNFINISHED:
            self._make_base(last, [one for one in before if one.status == _DEPLOYED], bool(killed))
        announcement = {"annotations": {NEXT_IS_OURS: str(last.number + 1)}}
        self._change(last, "PATCH", {"metadata": announcement})
        if killed and last.status != _DEPLOYED:
            return [f"revision {killed.number} of {self._release} was killed ({killed.status})"]
        return []

    def _make_base(self, last: Revision, deployed: list[Revision], killed: bool) -> None:
        """Have Helm compare the next revision with this one. Where nothing was ever deployed it does so by itself, if this one has failed."""
        release = last.release
        release["info"]["description"] = f"Was {last.status}; the next revision starts from it"
        if killed and deployed:
            # It may have been killed before it removed what the earlier one has beyond it.
            release["manifest"] += f"\n---\n{deployed[-1].release['manifest']}"
        self._write(last, release, _DEPLOYED if deployed else _FAILED)
        for earlier in deployed:
            self._write(earlier, earlier.release, _SUPERSEDED)

    def _write(self, revision: Revision, release: dict[str, Any], status: str) -> None:
        release["info"]["status"] = status
        packed = base64.b64encode(gzip.compress(json.dumps(release).encode()))
        # A revision that has changed meanwhile belongs to an operation that still runs.
        version = revision.metadata["resourceVersion"]
        change = {
            "metadata": {"resourceVersion": version, "labels": {"status": status}},
            "data": {"release": base64.b64encode(packed).decode()},
        }
        self._change(revision, "PATCH", change)

    def _change(
        self, revision: Revision, method: str, change: Mapping[str, Any] | None = None
    ) -> None:
        path = f"{_SECRETS}/{revision.metadata['name']}"
        status, answer = self._api.request(method, path, change, MERGE_PATCH)
        if status not in (200, 202):
            reason, fix = refusal_text(status, answer), "; run"
            if "webhook" in reason:
                fix = ". Repair that webhook, or exempt the namespace kube-system from it, then run"
            raise OxideError(
                f"revision {revision.number} of {self._release} in Helm's history cannot be "
                f"changed: {reason}{fix} `pulumi up` again"
            )
