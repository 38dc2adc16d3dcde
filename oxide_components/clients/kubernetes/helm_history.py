"""Repair a Helm release's history after a killed or failed operation, so Helm can continue."""

import base64
import binascii
import gzip
import json
import zlib
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any

import pulumi

from oxide_components.errors import OxideError, utc_time

from .api import MERGE_PATCH, KubernetesApi, refusal_text
from .fields import text
from .kinds import Secret
from .kube_object import KubeObject

NAMESPACE = "kube-system"
"""Namespace of all add-ons. It is the only namespace in which Talos allows host networking."""

_SECRETS = Secret.collection(NAMESPACE)

NEXT_IS_OURS = "oxide/next-revision"
"""
Annotation that marks a Helm upgrade as started by `pulumi up` rather than by a user.

Just before an upgrade, Oxide sets the annotation on the Secret of the release's newest revision.
Its value is the number of the revision that the upgrade will create.
"""

_DEPLOYED = "deployed"
_FAILED = "failed"
_SUPERSEDED = "superseded"
_UNFINISHED = frozenset({"pending-install", "pending-upgrade", "pending-rollback", "uninstalling"})

_MADE_BASE = "; the next revision starts from it"
"""Ends the description of a revision that is marked as deployed only for the next upgrade."""


def owned_by(release: str) -> dict[str, dict[str, str | None]]:
    """
    Return the labels and annotations that mark a Kubernetes object as belonging to a Helm release.
    """
    return {
        "labels": {"app.kubernetes.io/managed-by": "Helm"},
        "annotations": {
            "meta.helm.sh/release-name": release,
            "meta.helm.sh/release-namespace": NAMESPACE,
        },
    }


class Revision(Secret):
    """The Secret in which Helm stores one revision of a release."""

    status = text("metadata.labels.status", "unknown")
    creation_timestamp = text("metadata.creationTimestamp")

    @property
    def number(self) -> int:
        return int(self.labels["version"])

    @property
    def next_is_ours(self) -> bool:
        return self.annotations.get(NEXT_IS_OURS) == str(self.number + 1)

    @property
    def release(self) -> dict[str, Any]:
        """The decoded release. Helm stores it as gzipped JSON, Base64-encoded twice."""
        try:
            packed = base64.b64decode(self.value("release"))
            release: dict[str, Any] = json.loads(gzip.decompress(packed))
        except binascii.Error, OSError, EOFError, zlib.error, ValueError:
            raise OxideError(
                "Helm's release history cannot be decoded; inspect it with `helm history`"
            ) from None
        return release

    @property
    def is_manual(self) -> bool:
        """Whether the `helm` command has made it. Oxide and `helm test` can add field managers."""
        managers = {entry.get("manager", "").lower() for entry in self.managed_fields}
        return "helm" in managers and not any(name.startswith("pulumi") for name in managers)

    @property
    def is_complete(self) -> bool:
        """Whether Helm has applied the whole revision."""
        description = ""
        with suppress(OxideError):
            description = (self.release.get("info") or {}).get("description", "")
        return self.status == _DEPLOYED and not description.endswith(_MADE_BASE)


def is_owned(target: KubeObject, release: str) -> bool:
    marks = owned_by(release)
    has_labels = marks["labels"].items() <= target.labels.items()
    return has_labels and marks["annotations"].items() <= target.annotations.items()


class KnowsReleases:
    """The base class of a resource that records in a refresh which releases to apply again."""

    incomplete_releases: pulumi.Output[Mapping[str, str] | None]
    """The last incomplete or manual revision that any refresh has found, by release name."""
    refreshed_restores: pulumi.Output[int | None]
    """The number of the last restore that a refresh of the running cluster has seen."""


def incomplete_releases(api: KubernetesApi) -> dict[str, str]:
    """Describe each release's newest revision if Pulumi has not made and completed it."""
    revisions = api.all(Revision, NAMESPACE, labels=f"owner=helm,status!={_SUPERSEDED}")
    newest = {
        revision.labels["name"]: revision
        for revision in sorted(revisions, key=lambda revision: revision.number)
    }
    # Include the time, because the numbers start again if a release is reinstalled.
    return {
        name: f"revision {revision.number} of {revision.creation_timestamp}"
        for name, revision in newest.items()
        if revision.is_manual or not revision.is_complete
    }


class HelmHistory:
    """Reads and repairs the revision history of one Helm release."""

    def __init__(self, api: KubernetesApi, release: str) -> None:
        self.api = api
        self._release = release

    def revisions(self) -> list[Revision]:
        """Return all revisions, oldest first."""
        return self._select()

    def newest(self) -> Revision | None:
        """Avoid downloading the whole history: each revision of Cilium has half a megabyte."""
        revisions = self._select(f"status!={_SUPERSEDED}") or self.revisions()
        return revisions[-1] if revisions else None

    def _select(self, *terms: str) -> list[Revision]:
        selector = ",".join(["owner=helm", f"name={self._release}", *terms])
        revisions = self.api.all(Revision, NAMESPACE, labels=selector)
        return sorted(revisions, key=lambda revision: revision.number)

    def values(self) -> dict[str, Any]:
        """Return the user-supplied values of the newest revision. Empty if there is no revision."""
        revision = self.newest()
        return (revision.release.get("config") or {}) if revision else {}

    def share(self, secrets: Mapping[str, bool]) -> None:
        """
        Label and annotate existing Secrets as belonging to the release, because Helm does not
        update objects that it does not own.

        `secrets` maps each Secret's name to a flag. If the flag is True, Helm does not delete the
        Secret when the chart stops rendering it. Set the flag if a controller in the cluster takes
        over renewing the Secret.
        """
        for name, is_kept in secrets.items():
            metadata = owned_by(self._release)
            metadata["annotations"]["helm.sh/resource-policy"] = "keep" if is_kept else None
            self.api.request("PATCH", f"{_SECRETS}/{name}", {"metadata": metadata}, MERGE_PATCH)

    def clear_for_install(self) -> list[str]:
        """
        Delete all revisions of the release, so that Helm can install it under the same name.

        Call this before Pulumi creates the release, in case the cluster still has revisions that
        the Pulumi state does not know. The release's Kubernetes objects remain, and the new
        installation adopts them. Return one log line per deleted revision.
        """
        messages = []
        for revision in self.revisions():
            self._change(revision, "DELETE")
            messages.append(
                f"deleted revision {revision.number} of {self._release} ({revision.status})"
            )
        return messages

    def clear_for_upgrade(
        self,
        now: datetime,
        abandoned_after: timedelta,
        end_orphans: Callable[[], object],
        applied_manifest: Callable[[str, str], str],
    ) -> list[str]:
        """
        Repair the release's history, so that Helm bases the next upgrade on the newest revision,
        even if that revision failed or is still pending. Return log lines that describe the repair.

        The repair solves two problems. Helm rejects every operation while a revision is pending.
        And after a failed upgrade, Helm computes its changes against the last successful revision,
        so it never reverts what the failed upgrade has changed. `applied_manifest` takes the
        manifests of both revisions, and returns the one that describes the cluster.

        A stack has only one update at a time, so a pending revision from `pulumi up` must belong to
        a killed run. `end_orphans` is called to stop the processes that such a run has left on this
        machine. A pending revision from a user's `helm` command may still be in progress, so this
        method raises an error until that revision is older than `abandoned_after`.
        """
        revisions = self.revisions()
        killed = revisions[-1] if revisions and revisions[-1].status in _UNFINISHED else None
        if killed:
            ours = len(revisions) > 1 and revisions[-2].next_is_ours
            if not ours and now < (free := killed.created_at.astimezone(UTC) + abandoned_after):
                raise OxideError(
                    f"another Helm operation is in progress on {self._release} (revision "
                    f"{killed.number}, {killed.status}). This stack did not start it. Wait for "
                    f"it to end, then run `pulumi up` again. After {utc_time(free)}, "
                    "Oxide treats the operation as abandoned and continues anyway"
                )
            end_orphans()
            # Read again: a process that was just stopped may have changed or finished the revision.
            revisions = self.revisions()
        if not revisions:
            return []
        *before, last = revisions
        if last.status != _DEPLOYED:
            self._make_base(last, before, applied_manifest)
        announcement = {"annotations": {NEXT_IS_OURS: str(last.number + 1)}}
        self._change(last, "PATCH", {"metadata": announcement})
        if killed and last.status != _DEPLOYED:
            return [f"revision {killed.number} of {self._release} was killed ({killed.status})"]
        return []

    def _make_base(
        self, last: Revision, before: list[Revision], applied_manifest: Callable[[str, str], str]
    ) -> None:
        """
        Make Helm compute the next upgrade against the failed or pending revision `last`.

        To that end, `last` is marked as deployed, and earlier deployed revisions are marked as
        superseded. If no revision was ever deployed, Helm uses the newest one anyway, so `last` is
        only marked as failed.
        """
        release = last.release
        release["info"]["description"] = f"Was {last.status}{_MADE_BASE}"
        deployed = [revision for revision in before if revision.status == _DEPLOYED]
        previous = (deployed or before)[-1].release["manifest"] if before else ""
        release["manifest"] = applied_manifest(previous, release["manifest"])
        self._write(last, release, _DEPLOYED if deployed else _FAILED)
        for earlier in deployed:
            self._write(earlier, earlier.release, _SUPERSEDED)

    def _write(self, revision: Revision, release: dict[str, Any], status: str) -> None:
        release["info"]["status"] = status
        # As compact as Helm stores it, because a Secret holds at most 1 MiB.
        compact = json.dumps(release, separators=(",", ":"))
        packed = base64.b64encode(gzip.compress(compact.encode(), compresslevel=9))
        # Send the resourceVersion, so that the patch fails if the revision has changed. That would
        # mean that a Helm operation is still running.
        version = revision.resource_version
        change = {
            "metadata": {"resourceVersion": version, "labels": {"status": status}},
            "data": {"release": base64.b64encode(packed).decode()},
        }
        self._change(revision, "PATCH", change)

    def _change(
        self, revision: Revision, method: str, change: Mapping[str, Any] | None = None
    ) -> None:
        path = f"{_SECRETS}/{revision.name}"
        status, answer = self.api.request(method, path, change, MERGE_PATCH)
        if status not in (200, 202):
            reason = refusal_text(status, answer)
            fix = ". Run"
            if "webhook" in reason:
                fix = ". Repair that webhook, or exempt the namespace kube-system from it, then run"
            raise OxideError(
                f"cannot prepare the Helm release {self._release}, because its revision "
                f"{revision.number} cannot be changed: {reason}{fix} `pulumi up` again"
            )
