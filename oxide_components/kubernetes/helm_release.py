"""A Helm release as all add-ons are installed; what a killed run has left in its history is cleared away first."""

import asyncio
import base64
import binascii
import gzip
import json
import zlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from types import MappingProxyType
from typing import Any
from urllib.parse import quote

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.engine.component import with_run_error
from oxide_components.engine.orphans import end_orphans
from oxide_components.errors import OxideError
from oxide_components.settings.helm_values import weaknesses

from .api import LOOK_UP_TIMEOUT, KubernetesApi

RELEASE_TIMEOUT = 900
"""Seconds that Helm may wait for an add-on's pods: nodes pull images first."""

NAMESPACE = "kube-system"
"""Namespace of all add-ons; the only one whose pods Talos lets use the host's network."""


NEXT_IS_OURS = "oxide/next-revision"
"""Annotation of a revision: the number of the one after it that a `pulumi up` was about to make."""

_DEPLOYED = "deployed"
_FAILED = "failed"
_SUPERSEDED = "superseded"
_UNFINISHED = frozenset({"pending-install", "pending-upgrade", "pending-rollback"})

_MERGE = "application/merge-patch+json"


@dataclass(frozen=True)
class Revision:
    """One entry of a release's history."""

    secret: Mapping[str, Any]
    """The Secret that holds it."""

    @property
    def number(self) -> int:
        """Its place in the history, from 1 on."""
        return int(self.secret["metadata"]["labels"]["version"])

    @property
    def status(self) -> str:
        """Helm's word for it, such as deployed, failed or pending-upgrade."""
        return str(self.secret["metadata"]["labels"].get("status", "unknown"))

    @property
    def is_unfinished(self) -> bool:
        """Whether its operation has not come to an end."""
        return self.status in _UNFINISHED

    @property
    def next_is_ours(self) -> bool:
        """Whether a `pulumi up` was about to make the revision after it."""
        annotations = self.secret["metadata"].get("annotations") or {}
        return annotations.get(NEXT_IS_OURS) == str(self.number + 1)

    @property
    def release(self) -> dict[str, Any]:
        """What Helm has written: compressed JSON, as Base64 twice, since its own text is Secret data again."""
        try:
            packed = base64.b64decode(base64.b64decode(self.secret["data"]["release"]))
            release: dict[str, Any] = json.loads(gzip.decompress(packed))
        except (binascii.Error, OSError, EOFError, zlib.error, ValueError):
            raise OxideError(
                "Helm's history cannot be read; look at it with `helm history`"
            ) from None
        return release


class HelmHistory:
    """The revisions of one release."""

    def __init__(self, api: KubernetesApi, namespace: str, release: str) -> None:
        self._api = api
        self._namespace, self._release = namespace, release
        self._path = f"/api/v1/namespaces/{namespace}/secrets"

    def revisions(self) -> list[Revision]:
        """All revisions, oldest first."""
        selector = quote(f"owner=helm,name={self._release}")
        items = self._api.items(f"{self._path}?labelSelector={selector}")
        return sorted(map(Revision, items), key=lambda revision: revision.number)

    def values(self) -> dict[str, Any]:
        """Values that the newest revision was given; none without a revision."""
        revisions = self.revisions()
        return (revisions[-1].release.get("config") or {}) if revisions else {}

    def share(self, secrets: Mapping[str, bool]) -> None:
        """
        Let Helm take these Secrets for its own, where they exist: it refuses a chart that has what somebody else has written.

        Args:
            secrets: By their names, whether Helm keeps them when the chart no longer has them, because somebody else renews them then.
        """
        for name, is_kept in secrets.items():
            metadata = {
                "labels": {"app.kubernetes.io/managed-by": "Helm"},
                "annotations": {
                    "meta.helm.sh/release-name": self._release,
                    "meta.helm.sh/release-namespace": self._namespace,
                    "helm.sh/resource-policy": "keep" if is_kept else None,
                },
            }
            self._api.request("PATCH", f"{self._path}/{name}", {"metadata": metadata}, _MERGE)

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
        An operation that a person has begun with Helm is left alone as long as it may be running.

        Args:
            abandoned_after: Age from which on no operation can be running any more.
            end_orphans: Ends what a killed run on this machine has left running.

        Returns:
            What was done, one line per revision.

        Raises:
            OxideError: A person may be working on the release, or the cluster refused.
        """
        revisions = self.revisions()
        if not revisions:
            return []
        done = []
        *before, last = revisions
        if killed := last.is_unfinished:
            ours = bool(before) and before[-1].next_is_ours
            began = datetime.fromisoformat(last.secret["metadata"]["creationTimestamp"])
            if not ours and now < (free := began.astimezone(UTC) + abandoned_after):
                raise OxideError(
                    f"Helm is at work on {self._release} (revision {last.number}, {last.status}), and not for this stack; "
                    f"run `pulumi up` again when it has ended, or after {free:%Y-%m-%d %H:%M} UTC, when it counts as killed"
                )
            end_orphans()
            found = f"revision {last.number} of {self._release} was killed ({last.status})"
            # One that has just been ended may have written to it, or come to its end.
            revisions = self.revisions()
            if not revisions:
                return []
            *before, last = revisions
            if last.status != _DEPLOYED:
                done.append(found)
        if last.status == _FAILED or last.is_unfinished:
            self._make_base(last, [one for one in before if one.status == _DEPLOYED], killed)
        self._change(
            last, "PATCH", {"metadata": {"annotations": {NEXT_IS_OURS: str(last.number + 1)}}}
        )
        return done

    def _make_base(self, last: Revision, deployed: list[Revision], killed: bool) -> None:
        """
        Have Helm compare the next revision with this one.

        Where nothing was ever deployed Helm does so by itself, if this one has failed.
        """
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
        version = revision.secret["metadata"]["resourceVersion"]
        change = {
            "metadata": {"resourceVersion": version, "labels": {"status": status}},
            "data": {"release": base64.b64encode(packed).decode()},
        }
        self._change(revision, "PATCH", change)

    def _change(
        self, revision: Revision, method: str, change: Mapping[str, Any] | None = None
    ) -> None:
        path = f"{self._path}/{revision.secret['metadata']['name']}"
        status, _ = self._api.request(method, path, change, _MERGE)
        if status not in (200, 202):
            raise OxideError(
                f"revision {revision.number} of {self._release} in Helm's history cannot be read or changed: HTTP {status}; "
                "run `pulumi up` again"
            )


def helm_release(
    logical_name: str,
    *,
    name: str,
    version: pulumi.Input[str],
    chart: str,
    repository: str | None,
    values: pulumi.Input[Mapping[str, Any]],
    kubeconfig: pulumi.Input[str] | None,
    opts: pulumi.ResourceOptions,
    timeout: int = RELEASE_TIMEOUT,
    max_history: int = 5,
    skip_await: bool = False,
    shared_secrets: Mapping[str, bool] = MappingProxyType({}),
    take_ownership: bool = False,
) -> kubernetes.helm.v3.Release:
    """
    Declare one release in kube-system.

    Args:
        name: The release's own name. An explicit one keeps Helm's history apart from Pulumi's autonaming.
        repository: None where the chart is a path or an oci:// address.
        kubeconfig: Access to the cluster, with which a killed operation of Helm is cleared away first. None: Helm then refuses to go on.
        timeout: Seconds that Helm may wait for its pods, and that an operation which others have begun is left alone.
        shared_secrets: Secrets that Helm or a program in the cluster writes, depending on the values: see `HelmHistory.share`.
        take_ownership: Take over objects of the chart that the cluster has from elsewhere. Read at creation only.
    """
    hooks = None
    if kubeconfig:
        hooks = _repair_hooks(logical_name, kubeconfig, name, timeout, shared_secrets)
    return kubernetes.helm.v3.Release(
        logical_name,
        name=name,
        namespace=NAMESPACE,
        chart=chart,
        version=version,
        repository_opts={"repo": repository} if repository else None,
        values=_protected(name, values, kubeconfig),
        timeout=timeout,
        # A failed first install stays recorded, and the next `up` repairs it.
        atomic=False,
        skip_await=skip_await,
        max_history=max_history,
        take_ownership=take_ownership or None,
        opts=pulumi.ResourceOptions.merge(
            opts, pulumi.ResourceOptions(hooks=hooks, ignore_changes=["takeOwnership"])
        ),
    )


def _protected(
    release: str, values: pulumi.Input[Mapping[str, Any]], kubeconfig: pulumi.Input[str] | None
) -> pulumi.Input[Mapping[str, Any]]:
    """The values of a release, once it is known that none of them newly undoes a protection."""

    def checked(found: Mapping[str, Any]) -> pulumi.Input[Mapping[str, Any]]:
        if kubeconfig is None or not any(weaknesses(release, found)):
            return found
        # Only now, because a preview knows no values that wait for a cluster's credentials.
        refuse = with_run_error(partial(_refuse_new_weaknesses, release, found))
        return pulumi.Output.from_input(kubeconfig).apply(refuse)

    return pulumi.Output.from_input(values).apply(checked)


def _refuse_new_weaknesses(
    release: str, values: Mapping[str, Any], kubeconfig: str
) -> Mapping[str, Any]:
    """
    The same values, if the release has had the weak ones before.

    Raises:
        OxideError: It has not; the text names them.
    """
    try:
        api = KubernetesApi(kubeconfig, timeout=LOOK_UP_TIMEOUT)
        recorded = HelmHistory(api, NAMESPACE, release).values()
    except OxideError:
        # The settings have warned of them, and a cluster that does not answer gets no new release.
        return values
    if new := set(weaknesses(release, values)) - set(weaknesses(release, recorded)):
        reasons = [f"{one.setting} {one.reason}; {one.fix}" for one in new]
        raise OxideError(f"values of {release}: {', '.join(sorted(reasons))}")
    return values


def _repair_hooks(
    logical_name: str,
    kubeconfig: pulumi.Input[str],
    release: str,
    timeout: int,
    shared_secrets: Mapping[str, bool],
) -> pulumi.ResourceHookBinding:
    """Hooks that clear killed operations out of the release's history, right before Helm is asked. They never run in a preview."""

    def hook(moment: str, clear: Callable[[HelmHistory], list[str]]) -> pulumi.ResourceHook:
        async def run(_args: pulumi.ResourceHookArgs) -> None:
            text = await pulumi.Output.from_input(kubeconfig).future()
            history = HelmHistory(KubernetesApi(str(text)), NAMESPACE, release)
            for line in await asyncio.to_thread(clear, history):
                pulumi.log.info(line)

        return pulumi.ResourceHook(f"{logical_name}-before-{moment}", run)

    def before_upgrade(history: HelmHistory) -> list[str]:
        history.share(shared_secrets)
        return history.clear_for_upgrade(datetime.now(UTC), timedelta(seconds=timeout), end_orphans)

    return pulumi.ResourceHookBinding(
        before_create=[hook("install", HelmHistory.clear_for_install)],
        before_update=[hook("upgrade", before_upgrade)],
    )
