"""The resources that a cluster declares for its scheduled backups."""

from typing import Any

import pytest

from oxide_components import Cluster
from tests.support.recording import Recorder, record

pytestmark = pytest.mark.usefixtures("no_hetzner")

CRON_JOB = "kubernetes:batch/v1:CronJob"
SECRET_KEY = "planted-secret-key"
BUCKET = {
    "endpoint": "https://fsn1.your-objectstorage.com",
    "bucket": "backups",
    "access_key": "planted-access-key",
    "secret_key": SECRET_KEY,
    "age_public_key": "age1c4w3ndvhave89m8jk3peh2yuluxgamg6n86jaj9ajwjd2hrxxyusktw8k3",
}


def _record_cluster(**backup: Any) -> Recorder:
    args = {"admin_cidrs": ["203.0.113.7/32"], "backup": {"bucket": BUCKET, **backup}}
    return record(lambda: Cluster("x", args))


def test_the_keys_of_the_bucket_are_in_a_secret_only() -> None:
    recorder = _record_cluster(schedule="0 3 * * *")
    secret = recorder.named("x-etcd-backup-bucket")
    (container,) = recorder.named("x-etcd-backup", CRON_JOB).inputs["spec"]["jobTemplate"]["spec"][
        "template"
    ]["spec"]["containers"]

    assert secret.inputs["stringData"]["AWS_SECRET_ACCESS_KEY"] == SECRET_KEY
    assert "stringData" in secret.secret_inputs
    assert SECRET_KEY not in str(container)
    variables = {variable["name"]: variable["value"] for variable in container["env"]}
    assert variables["S3_PREFIX"] == "x"
    assert variables["AGE_RECIPIENT_PUBLIC_KEY"] == BUCKET["age_public_key"]


def test_a_bucket_without_a_schedule_creates_no_cron_job() -> None:
    assert _record_cluster().of_type(CRON_JOB) == []
