"""A Helm release as all add-ons are installed, and its history, in which killed and failed operations keep Helm from continuing."""

import asyncio
import base64
import binascii
import gzip
import json
import zlib
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from functools import partial
from types import MappingProxyType
from typing import Any
from urllib.parse import quote

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.engine.component import with_run_error
from oxide_components.engine.orphans import end_orphans
from oxide_components.errors import OxideError, without_credentials
from oxide_components.settings.helm_values import weaknesses

from .api import LOOK_UP_TIMEOUT, MERGE_PATCH, KubernetesApi

RELEASE_TIMEOUT = 900
"""Seconds that Helm may wait for an add-on's pods: nodes pull images first."""

NAMESPACE = "kube-system"
"""Namespace of all add-ons; the only one whose pods Talos lets use the host's network."""

_SECRETS = f"/api/v1/namespaces/{NAMESPACE}/secrets"

NEXT_IS_OURS = "oxide/next-revision"
"""Annotation of a revision: the number of the one after it that a `pulumi up` was about to make."""

_DEPLOYED = "deployed"
_FAILED = "failed"
_SUPERSEDED = "superseded"
_UNFINISHED = frozenset({"pending-install", "pending-upgrade", "pending-rollback"})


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
            metadata = {
                "labels": {"app.kubernetes.io/managed-by": "Helm"},
                "annotations": {
                    "meta.helm.sh/release-name": self._release,
                    "meta.helm.sh/release-namespace": NAMESPACE,
                    "helm.sh/resource-policy": "keep" if is_kept else None,
                },
            }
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
        status, _ = self._api.request(method, path, change, MERGE_PATCH)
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
    chart: pulumi.Input[str],
    repository: pulumi.Input[str] | None,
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
        kubeconfig: Access to the cluster, with which a killed operation of Helm is cleared away first. None: Helm then refuses to continue.
        timeout: Seconds that Helm may wait for its pods, and that an operation which others have begun is left alone.
        shared_secrets: Secrets that Helm or a program in the cluster writes, depending on the values: see `HelmHistory.share`.
        take_ownership: Take over objects of the chart that the cluster has from elsewhere. Read at creation only.
    """

    def checked(found: Mapping[str, Any]) -> pulumi.Input[Mapping[str, Any]]:
        """The values, once it is known that none of them newly undoes a protection."""
        if kubeconfig is None or not any(weaknesses(name, found)):
            return found
        # Only now, because a preview knows no values that wait for a cluster's credentials.
        refuse = with_run_error(partial(_refuse_new_weaknesses, name, found))
        return pulumi.Output.from_input(kubeconfig).apply(refuse)

    def before_upgrade(history: HelmHistory) -> list[str]:
        history.share(shared_secrets)
        return history.clear_for_upgrade(datetime.now(UTC), timedelta(seconds=timeout), end_orphans)

    def hook(moment: str, clear: Callable[[HelmHistory], list[str]]) -> pulumi.ResourceHook:
        """Clears killed operations out of the history, right before Helm is asked. It never runs in a preview."""

        async def run(_args: pulumi.ResourceHookArgs) -> None:
            text = await pulumi.Output.from_input(kubeconfig).future()
            history = HelmHistory(KubernetesApi(str(text)), name)
            for line in await asyncio.to_thread(clear, history):
                pulumi.log.info(line)

        return pulumi.ResourceHook(f"{logical_name}-before-{moment}", run)

    own = pulumi.ResourceOptions(ignore_changes=["takeOwnership"])
    if kubeconfig:
        own.hooks = pulumi.ResourceHookBinding(
            before_create=[hook("install", HelmHistory.clear_for_install)],
            before_update=[hook("upgrade", before_upgrade)],
        )
    return kubernetes.helm.v3.Release(
        logical_name,
        name=name,
        namespace=NAMESPACE,
        chart=_stored(chart),
        version=version,
        repository_opts={"repo": _stored(repository)} if repository else None,
        values=pulumi.Output.from_input(values).apply(checked),
        timeout=timeout,
        # A failed first install stays recorded, and the next `up` repairs it.
        atomic=False,
        skip_await=skip_await,
        max_history=max_history,
        take_ownership=take_ownership or None,
        opts=pulumi.ResourceOptions.merge(opts, own),
    )


def _stored(address: pulumi.Input[str]) -> pulumi.Input[str]:
    """An address with credentials is encrypted in the state, however it was given."""
    if isinstance(address, str) and without_credentials(address) != address:
        return pulumi.Output.secret(address)
    return address


def _refuse_new_weaknesses(
    release: str, values: Mapping[str, Any], kubeconfig: str
) -> Mapping[str, Any]:
    """The same values, if the release has had the weak ones before; else an error names them."""
    try:
        api = KubernetesApi(kubeconfig, timeout=LOOK_UP_TIMEOUT)
        recorded = HelmHistory(api, release).values()
    except OxideError:
        # The settings have warned of them, and a cluster that does not answer gets no new release.
        return values
    if new := set(weaknesses(release, values)) - set(weaknesses(release, recorded)):
        reasons = [f"{one.setting} {one.reason}; {one.fix}" for one in new]
        raise OxideError(f"values of {release}: {', '.join(sorted(reasons))}")
    return values
