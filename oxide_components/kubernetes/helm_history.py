"""Repair a Helm release's history after a killed or failed operation, so Helm can continue."""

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
"""Namespace of all add-ons. It is the only namespace in which Talos allows host networking."""

_SECRETS = f"/api/v1/namespaces/{NAMESPACE}/secrets"

NEXT_IS_OURS = "oxide/next-revision"
"""
Annotation that Oxide sets on a Helm revision just before an upgrade. It holds the number of the
next revision, and so shows that `pulumi up` has started that revision, not a user.
"""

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
    """One revision of a Helm release, read from the Secret in which Helm stores it."""

    def __init__(self, secret: Mapping[str, Any]) -> None:
        self._secret = secret
        self.metadata = secret["metadata"]
        self.number = int(self.metadata["labels"]["version"])
        self.status: str = self.metadata["labels"].get("status", "unknown")
        annotations = self.metadata.get("annotations") or {}
        self.next_is_ours: bool = annotations.get(NEXT_IS_OURS) == str(self.number + 1)

    @property
    def release(self) -> dict[str, Any]:
        """The decoded release. Helm stores it as gzipped JSON, Base64-encoded twice."""
        try:
            packed = base64.b64decode(base64.b64decode(self._secret["data"]["release"]))
            release: dict[str, Any] = json.loads(gzip.decompress(packed))
        except (binascii.Error, OSError, EOFError, zlib.error, ValueError):
            raise OxideError(
                "Helm's release history cannot be decoded; inspect it with `helm history`"
            ) from None
        return release


class HelmHistory:
    """Reads and repairs the revision history of one Helm release."""

    def __init__(self, api: KubernetesApi, release: str) -> None:
        self._api, self._release = api, release

    def revisions(self) -> list[Revision]:
        """Return all revisions, oldest first."""
        selector = quote(f"owner=helm,name={self._release}")
        items = self._api.items(f"{_SECRETS}?labelSelector={selector}")
        return sorted(map(Revision, items), key=lambda revision: revision.number)

    def values(self) -> dict[str, Any]:
        """Return the user-supplied values of the newest revision. Empty if there is no revision."""
        revisions = self.revisions()
        return (revisions[-1].release.get("config") or {}) if revisions else {}

    def share(self, secrets: Mapping[str, bool]) -> None:
        """
        Label existing Secrets as part of the release, because Helm refuses to update objects that
        it does not own.

        `secrets` maps each Secret's name to whether Helm must keep it when the chart no longer
        contains it. That is needed if a controller in the cluster renews the Secret from then on.
        """
        for name, is_kept in secrets.items():
            metadata = owned_by(self._release)
            metadata["annotations"]["helm.sh/resource-policy"] = "keep" if is_kept else None
            self._api.request("PATCH", f"{_SECRETS}/{name}", {"metadata": metadata}, MERGE_PATCH)

    def clear_for_install(self) -> list[str]:
        """
        Delete the history of a release that is not in the Pulumi state, so that Helm can install
        it.

        The release's objects remain, and the new revision adopts them. Return one log line per
        deleted revision.
        """
        done = []
        for revision in self.revisions():
            self._change(revision, "DELETE")
            done.append(
                f"deleted revision {revision.number} of {self._release} ({revision.status})"
            )
        return done

    def clear_for_upgrade(
        self, now: datetime, abandoned_after: timedelta, end_orphans: Callable[[], object]
    ) -> list[str]:
        """
        Repair the history, so that the next upgrade starts from the last attempted revision.

        Helm rejects any operation while another is pending. After a failed upgrade, Helm computes
        its changes against the last deployed revision, and so never undoes what the failed upgrade
        did.

        A pending operation that `pulumi up` started is assumed to be dead, because a stack has only
        one update at a time. A pending operation that a user started with Helm raises an error
        until it is older than `abandoned_after`. `end_orphans` stops the processes that a killed
        run left on this machine. Return log lines that describe the repair.
        """
        revisions = self.revisions()
        killed = revisions[-1] if revisions and revisions[-1].status in _UNFINISHED else None
        if killed:
            ours = len(revisions) > 1 and revisions[-2].next_is_ours
            began = datetime.fromisoformat(killed.metadata["creationTimestamp"])
            if not ours and now < (free := began.astimezone(UTC) + abandoned_after):
                raise OxideError(
                    f"another Helm operation is in progress on {self._release} (revision "
                    f"{killed.number}, {killed.status}), not started by this stack; run `pulumi "
                    f"up` again when it has ended, or after {free:%Y-%m-%d %H:%M} UTC, when it "
                    "is assumed to be abandoned"
                )
            end_orphans()
            # Read again: a process that was just stopped may have changed or finished the revision.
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
        """Make Helm use the `last` revision as the base of the next upgrade.

        It is marked as deployed. If no revision was ever deployed, marking it as failed is enough.
        """
        release = last.release
        release["info"]["description"] = f"Was {last.status}; the next revision starts from it"
        if killed and deployed:
            # Append the previous manifest: the killed upgrade may not have deleted its obsolete
            # objects yet.
            release["manifest"] += f"\n---\n{deployed[-1].release['manifest']}"
        self._write(last, release, _DEPLOYED if deployed else _FAILED)
        for earlier in deployed:
            self._write(earlier, earlier.release, _SUPERSEDED)

    def _write(self, revision: Revision, release: dict[str, Any], status: str) -> None:
        release["info"]["status"] = status
        packed = base64.b64encode(gzip.compress(json.dumps(release).encode()))
        # Send the resourceVersion: if the revision has changed, an operation is still running.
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
