"""
Schedule etcd backups with a CronJob that runs talos-backup. The job's Talos role is limited to etcd
backups.
"""

from typing import Any, Final

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.cluster.addons.definitions import once_defined
from oxide_components.common.facts.naming import ETCD_BACKUP, ETCD_BACKUP_ROLE
from oxide_components.common.facts.security_contexts import CONFINED, UNPRIVILEGED
from oxide_components.common.facts.versions import TALOS_BACKUP_IMAGE
from oxide_components.engine.component import computed
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.etcd_snapshots import Bucket, bucket_of
from oxide_components.settings.outputs import input_of

from .objects import TOLERATIONS, fixed_secret, named, variables

_LABELS: Final = {"app.kubernetes.io/name": ETCD_BACKUP}
_BUCKET_SECRET: Final = f"{ETCD_BACKUP}-bucket"
_TALOS_MOUNT: Final = "/var/run/secrets/talos.dev"
_TALOS_TIMEOUT: Final = 300
"""
Seconds to wait for Talos to create the CRD serviceaccounts.talos.dev. Talos does so once the
machine configs allow pods to use the Talos API.
"""
_WORK_DIRECTORY: Final = "/tmp"  # noqa: S108  # inside the container


def etcd_backup(
    name: str, config: ClusterConfig, kubeconfig: pulumi.Input[str], opts: pulumi.ResourceOptions
) -> list[pulumi.Resource]:
    """
    Declare the etcd backup CronJob and its credentials, if a schedule and a bucket are set.

    The control planes' machine configs must already allow the job's pods to use the Talos API.
    """
    if not config.backup.schedule or config.backup.bucket is None:
        return []
    settings = config.backup.bucket
    texts = {
        "AWS_ACCESS_KEY_ID": input_of(settings, lambda own: own.access_key),
        "AWS_SECRET_ACCESS_KEY": input_of(settings, lambda own: own.secret_key),
    }
    # Without the keys, which are usually secret, a preview can show the changes of the pod.
    public = settings.with_values(access_key="", secret_key="")
    bucket = input_of(public, lambda own: bucket_of(own, config.cluster_name))
    keys = fixed_secret(f"{name}-bucket", named(_BUCKET_SECRET), texts, opts)
    defined = once_defined(
        f"{name}-access", "serviceaccounts.talos.dev", "Talos", kubeconfig, _TALOS_TIMEOUT
    )
    access = kubernetes.apiextensions.CustomResource(
        f"{name}-access",
        api_version="talos.dev/v1alpha1",
        kind="ServiceAccount",
        metadata=named(ETCD_BACKUP),
        spec={"roles": [ETCD_BACKUP_ROLE]},
        opts=pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(hooks=defined)),
    )
    job = {
        # Set a deadline, because a hanging job would block all later ones.
        "activeDeadlineSeconds": 3600,
        "backoffLimit": 2,
        "template": {
            "metadata": {"labels": _LABELS},
            "spec": computed(_pod, config.cluster_name, bucket),
        },
    }
    schedule = kubernetes.batch.v1.CronJob(
        name,
        metadata=named(ETCD_BACKUP, labels=_LABELS),
        spec={
            "schedule": config.backup.schedule,
            "timeZone": "Etc/UTC",
            "concurrencyPolicy": "Forbid",
            "jobTemplate": {"metadata": {"labels": _LABELS}, "spec": job},
        },
        opts=opts,
    )
    return [keys, access, schedule]


def _pod(cluster_name: str, bucket: Bucket) -> dict[str, Any]:
    environment = {
        "TALOSCONFIG": f"{_TALOS_MOUNT}/config",
        "CLUSTER_NAME": cluster_name,
        "CUSTOM_S3_ENDPOINT": bucket["endpoint"],
        "USE_PATH_STYLE": "true",
        "AWS_REGION": bucket["region"],
        "BUCKET": bucket["name"],
        "S3_PREFIX": bucket["prefix"],
        "AGE_RECIPIENT_PUBLIC_KEY": bucket["age_public_key"],
    }
    container = {
        "name": "backup",
        "image": TALOS_BACKUP_IMAGE,
        "workingDir": _WORK_DIRECTORY,
        "env": variables(environment),
        "envFrom": [{"secretRef": {"name": _BUCKET_SECRET}}],
        # `oxide diagnose` shows the termination message.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": CONFINED,
        "volumeMounts": [
            {"name": "talos", "mountPath": _TALOS_MOUNT, "readOnly": True},
            {"name": "work", "mountPath": _WORK_DIRECTORY},
        ],
    }
    return {
        # Keep a failed pod, so that its error can be inspected.
        "restartPolicy": "Never",
        "automountServiceAccountToken": False,
        "tolerations": TOLERATIONS,
        "securityContext": {
            **UNPRIVILEGED,
            "runAsNonRoot": True,
            "runAsGroup": 65534,
            "fsGroup": 65534,
        },
        "containers": [container],
        "volumes": [
            # Talos creates this Secret for the Talos ServiceAccount with the same name.
            {"name": "talos", "secret": {"secretName": ETCD_BACKUP}},
            {"name": "work", "emptyDir": {}},
        ],
    }
