"""Check that the newest scheduled etcd backup is recent, complete and from the current CA."""

import mmap
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from oxide_components.clients.age import WrongKeyError, decrypt
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.helm_history import NAMESPACE
from oxide_components.clients.kubernetes.kinds import CronJob, Secret
from oxide_components.clients.kubernetes.kubeconfig import credentials
from oxide_components.cluster.backups import object_storage
from oxide_components.cluster.backups.schedule import last_due
from oxide_components.cluster.backups.stored_snapshot import newest_scheduled
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.common.facts.naming import ETCD_BACKUP
from oxide_components.common.formats.cron import cron_schedule
from oxide_components.common.process.private_files import scratch_directory
from oxide_components.errors import OxideError, utc_time
from oxide_components.settings.etcd_snapshots import Bucket, snapshot_problem

from .checks import Check, Result, judged, skipped, unchecked

CHECKS: Final = (Check.BACKUP, Check.BACKUP_CONTENT)

_GRACE: Final = timedelta(hours=1)
"""The time that a backup job may take."""

_NEW_BACKUP: Final = (
    f"start a backup: `kubectl -n {NAMESPACE} create job --from=cronjob/{ETCD_BACKUP} "
    f"{ETCD_BACKUP}-$(date +%s)`. If it fails, `oxide diagnose` shows the cause"
)
_BUCKET: Final = "check backup.bucket, and that its keys may list and read objects"


def backup_results(
    cluster: RecordedCluster, api: KubernetesApi, keys: Sequence[Any]
) -> list[Result]:
    """Return the results of both checks. The backup is downloaded only if there are `keys`."""
    job = api.get(CronJob, ETCD_BACKUP, NAMESPACE)
    if job is None and not cluster.own.of("kubernetes:batch/v1:CronJob"):
        return [skipped(check, "backup.schedule is not set") for check in CHECKS]
    if job is None:
        return _both(Finding("backups", "the CronJob is missing", "run `pulumi up --refresh`"))
    bucket = _bucket(api, job)
    try:
        newest = newest_scheduled(bucket, cluster.name)
    except OxideError as error:
        return _both(unchecked("backups", str(error), _BUCKET))
    if (schedule := cron_schedule(job.schedule)) is None:
        return _both(Finding("backups", "the schedule was edited", "run `pulumi up --refresh`"))
    due = last_due(schedule, datetime.now(UTC) - _GRACE)
    if newest is None:
        if due is None or due < job.created_at:
            return [skipped(check, "the first backup is not due yet") for check in CHECKS]
        problem = f"the bucket has no scheduled backup, although one was due at {utc_time(due)}"
        return _both(Finding("backups", problem, _NEW_BACKUP))
    taken, address = newest
    recent = judged(Check.BACKUP, f"the newest is from {utc_time(taken)}", _age(taken, due))
    if not keys:
        return [recent, skipped(Check.BACKUP_CONTENT, "needs --age-key")]
    authority = credentials(cluster.outputs["kubeconfig"]).certificate_authority
    proof = "the newest is complete, and has the current CA"
    return [recent, judged(Check.BACKUP_CONTENT, proof, _content(address, bucket, keys, authority))]


def _both(finding: Finding) -> list[Result]:
    return [judged(check, "", [finding]) for check in CHECKS]


def _bucket(api: KubernetesApi, job: CronJob) -> Bucket:
    """Return the bucket to which the CronJob really writes."""
    container = job.containers[0]
    secret = api.get(Secret, container.environment_secrets[0], NAMESPACE) or Secret({})
    values = container.environment
    return Bucket(
        endpoint=values["CUSTOM_S3_ENDPOINT"],
        name=values["BUCKET"],
        region=values["AWS_REGION"],
        prefix=values["S3_PREFIX"],
        access_key=secret.value("AWS_ACCESS_KEY_ID").decode(),
        secret_key=secret.value("AWS_SECRET_ACCESS_KEY").decode(),
        age_public_key="",
    )


def _age(taken: datetime, due: datetime | None) -> Iterator[Finding]:
    if due and taken < due:
        problem = (
            f"the newest is too old: it is from {utc_time(taken)}, "
            f"and one was due at {utc_time(due)}"
        )
        yield Finding("backups", problem, _NEW_BACKUP)


def _content(
    address: str, bucket: Bucket, keys: Sequence[Any], authority: bytes
) -> Iterator[Finding]:
    with scratch_directory() as directory:
        try:
            object_storage.fetch(address, bucket, directory / "fetched")
        except OxideError as error:
            yield unchecked("backups", str(error), _BUCKET)
            return
        try:
            problem = _problem(decrypt(directory / "fetched", keys), authority)
        except WrongKeyError:
            step = "use the private key that belongs to backup.bucket.agePublicKey"
            yield Finding(address, "is encrypted for another key than that of --age-key", step)
            return
        except OxideError as error:
            problem = f"is truncated or corrupt, so it cannot be decrypted: {error}"
    if problem:
        yield Finding(address, problem, _NEW_BACKUP)


def _problem(snapshot: Path, authority: bytes) -> str:
    """
    Return why a snapshot is unusable or belongs to another cluster, or "".

    Every namespace has the CA in the ConfigMap kube-root-ca.crt, which etcd stores as it is.
    """
    if problem := snapshot_problem(str(snapshot)):
        return problem
    with snapshot.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
        has_authority = data.find(authority.strip()) >= 0
    problem = (
        "lacks the current Kubernetes CA: it is from before a CA rotation, or from another cluster"
    )
    return "" if has_authority else problem
