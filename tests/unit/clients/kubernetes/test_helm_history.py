"""
Helm's history is repaired so that the next operation works. Running operations are left alone.
"""

import base64
import gzip
import json
from datetime import UTC, datetime, timedelta

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.helm_history import NEXT_IS_OURS, HelmHistory
from oxide_components.errors import OxideError
from tests.support.certificates import kubeconfig
from tests.support.fakes.kubernetes.helm_storage import SECRETS, Storage, stored_release
from tests.support.fakes.kubernetes.stored_objects import StoredObjects

BEGAN = datetime(2026, 1, 1, 12, 0, tzinfo=UTC)
TIMEOUT = timedelta(minutes=15)


def history_of(storage: Storage) -> HelmHistory:
    return HelmHistory(storage.client(), "cilium")


def _applied(previous: str, attempted: str) -> str:
    return f"between {previous}and {attempted}"


def _clear(storage: Storage, after: timedelta = timedelta(minutes=1)) -> list[str]:
    return history_of(storage).clear_for_upgrade(BEGAN + after, TIMEOUT, lambda: None, _applied)


def test_a_deployed_release_is_only_annotated_with_the_next_revision() -> None:
    storage = Storage("superseded", "deployed", ours=False)
    assert _clear(storage) == []
    assert storage.statuses() == ["superseded", "deployed"]
    last = storage.secrets["sh.helm.release.v1.cilium.v2"]["metadata"]
    assert last["annotations"] == {NEXT_IS_OURS: "3"}


def test_a_killed_upgrade_of_this_stack_becomes_the_deployed_revision() -> None:
    storage = Storage("deployed", "pending-upgrade")
    assert _clear(storage) == ["revision 2 of cilium was killed (pending-upgrade)"]
    assert storage.statuses() == ["superseded", "deployed"]
    assert storage.manifest(2) == "between kind: Made1\nand kind: Made2\n"


def test_a_failed_upgrade_becomes_the_deployed_revision() -> None:
    storage = Storage("deployed", "failed")
    _clear(storage)
    assert storage.statuses() == ["superseded", "deployed"]
    assert storage.manifest(2) == "between kind: Made1\nand kind: Made2\n"


def test_a_repaired_revision_is_as_small_as_helm_stores_it() -> None:
    values = {f"key{number}": {"value": number**2} for number in range(20_000)}
    storage = Storage("deployed", "failed", config=values)
    _clear(storage)

    secret = storage.secrets["sh.helm.release.v1.cilium.v1"]
    compact = json.dumps(stored_release(secret), separators=(",", ":")).encode()
    stored = base64.b64decode(base64.b64decode(secret["data"]["release"]))
    assert len(stored) <= len(gzip.compress(compact, compresslevel=9))
    assert storage.statuses() == ["superseded", "deployed"]


@pytest.mark.parametrize("status", ["pending-install", "failed"])
def test_an_unfinished_first_install_is_marked_failed(status: str) -> None:
    storage = Storage(status)
    _clear(storage, after=timedelta(hours=1))
    assert storage.statuses() == ["failed"]


@pytest.mark.parametrize("status", ["pending-upgrade", "pending-rollback"])
def test_another_users_pending_operation_blocks_an_upgrade_until_the_timeout(status: str) -> None:
    storage = Storage("deployed", status, ours=False)
    with pytest.raises(OxideError, match=r"revision 2.*After 2026-01-01 12:15 UTC"):
        _clear(storage, after=TIMEOUT - timedelta(seconds=1))
    assert storage.statuses() == ["deployed", status]

    _clear(storage, after=TIMEOUT)
    assert storage.statuses() == ["superseded", "deployed"]


def test_an_older_annotation_does_not_claim_another_users_pending_revision() -> None:
    storage = Storage("superseded", "deployed", "pending-upgrade", ours=False)
    first = storage.secrets["sh.helm.release.v1.cilium.v1"]
    first["metadata"]["annotations"][NEXT_IS_OURS] = "2"

    with pytest.raises(OxideError, match="revision 3"):
        _clear(storage)


def test_a_secret_that_only_helm_renews_has_no_keep_policy() -> None:
    storage = Storage("deployed")
    annotations = {"helm.sh/resource-policy": "keep"}
    storage.add(SECRETS, {"metadata": {"name": "certs", "annotations": annotations}})
    history_of(storage).share({"certs": False})

    assert "helm.sh/resource-policy" not in annotations


def test_an_upgrade_that_succeeds_before_it_is_killed_stays_deployed() -> None:
    storage = Storage("deployed", "pending-upgrade")
    finished = Storage("superseded", "deployed").objects

    def finish() -> None:
        storage.objects.update(finished)

    assert history_of(storage).clear_for_upgrade(BEGAN, TIMEOUT, finish, _applied) == []
    assert storage.statuses() == ["superseded", "deployed"]


def test_orphaned_processes_are_stopped_before_their_revision_is_repaired() -> None:
    storage = Storage("deployed", "pending-upgrade")
    seen: list[list[str]] = []
    history_of(storage).clear_for_upgrade(
        BEGAN, TIMEOUT, lambda: seen.append(storage.statuses()), _applied
    )
    assert seen == [["deployed", "pending-upgrade"]]


def test_a_concurrently_modified_revision_is_not_overwritten() -> None:
    storage = Storage("deployed", "pending-upgrade")

    def modify(method: str, path: str) -> None:
        if method == "PATCH":
            storage.objects[path]["metadata"]["resourceVersion"] += "9"

    storage.before_request = modify
    with pytest.raises(OxideError, match=r"HTTP 409\. Run `pulumi up` again"):
        _clear(storage)


def test_an_install_deletes_the_revision_of_an_interrupted_install() -> None:
    storage = Storage("pending-install")
    assert history_of(storage).clear_for_install() == [
        "deleted revision 1 of cilium (pending-install)"
    ]
    assert storage.secrets == {}


def test_a_webhook_that_blocks_the_history_is_named() -> None:
    storage = Storage("deployed")
    cause = 'failed calling webhook "secrets.policy.example.com": service "policy" not found'
    storage.write_failure = 500, {"details": {"causes": [{"message": cause}]}}

    with pytest.raises(OxideError, match=r"secrets\.policy\.example\.com.*Repair that webhook"):
        _clear(storage)


@pytest.mark.parametrize(
    ("status", "downloads"), [("deployed", 1), ("failed", 1), ("superseded", 9)]
)
def test_reading_a_release_downloads_no_more_revisions_than_needed(monkeypatch, status, downloads):
    cluster = StoredObjects(monkeypatch)
    for number in range(1, 9):
        cluster.add_revision("cilium", number, "superseded")
    cluster.add_revision("cilium", 9, status, config={"newest": True})
    api = KubernetesApi(kubeconfig(300))
    received = []

    def items(path):
        secrets = KubernetesApi.items(api, path)
        received.extend(secrets)
        return secrets

    monkeypatch.setattr(api, "items", items)

    assert HelmHistory(api, "cilium").values() == {"newest": True}
    assert HelmHistory(api, "cilium").newest().number == 9
    assert len(received) == 2 * downloads
