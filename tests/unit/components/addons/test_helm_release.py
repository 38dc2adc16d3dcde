"""
The checks before a Helm operation: values that disable a protection, and externally written
Secrets.
"""

from datetime import UTC, datetime, timedelta
from typing import Any

import pulumi
import pytest

from oxide_components.components.addons import helm_release
from oxide_components.components.addons.helm_release import _refuse_new_weaknesses
from oxide_components.errors import OxideError
from tests.support.composed_cluster import compose
from tests.support.fakes.kubernetes.helm_storage import SECRETS, Storage
from tests.support.recording import record, resolve, skip_hetzner_checks

AUDITED: dict[str, Any] = {"policyAuditMode": True}


def _checked(monkeypatch: pytest.MonkeyPatch, storage: Storage, values: dict[str, Any]) -> Any:
    monkeypatch.setattr(helm_release, "KubernetesApi", lambda *_, **__: storage.client())
    return _refuse_new_weaknesses("cilium", values, "kubeconfig")


def test_a_helm_value_that_newly_disables_a_protection_is_rejected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for storage in (Storage("deployed", config={"debug": {"enabled": True}}), Storage()):
        with pytest.raises(OxideError, match="values of cilium: policyAuditMode would disable"):
            _checked(monkeypatch, storage, AUDITED)


def test_a_weakness_that_is_already_deployed_is_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    storage = Storage("deployed", config=AUDITED)

    assert _checked(monkeypatch, storage, {**AUDITED, "debug": {}}) == {**AUDITED, "debug": {}}
    with pytest.raises(OxideError, match="policyEnforcementMode") as raised:
        _checked(monkeypatch, storage, {**AUDITED, "policyEnforcementMode": "never"})
    assert "policyAuditMode" not in str(raised.value)


def test_helm_values_are_accepted_if_the_deployed_release_is_unreadable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    storage = Storage("deployed")
    storage.secrets["sh.helm.release.v1.cilium.v1"]["data"]["release"] = "unreadable"

    assert _checked(monkeypatch, storage, AUDITED) == AUDITED


def _run_upgrade_hook(monkeypatch: pytest.MonkeyPatch, storage: Storage) -> None:
    """The hook that the engine calls before Helm upgrades Cilium."""
    hooks = {}

    class Hook(pulumi.ResourceHook):
        def __init__(self, name: str, run: Any, *options: Any) -> None:
            super().__init__(name, run, *options)
            hooks[name] = run

    monkeypatch.setattr(pulumi, "ResourceHook", Hook)
    monkeypatch.setattr(helm_release, "KubernetesApi", lambda *_, **__: storage.client())
    monkeypatch.setattr(helm_release, "end_orphans", lambda: None)
    skip_hetzner_checks(monkeypatch)
    record(lambda: compose(pools={}))
    resolve(pulumi.Output.from_input(hooks["c-cilium-before-upgrade"](None)))


def test_hubble_secrets_get_helm_ownership_and_the_keep_policy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    storage = Storage("deployed")
    storage.add(SECRETS, {"metadata": {"name": "hubble-server-certs"}})

    _run_upgrade_hook(monkeypatch, storage)

    metadata = storage.secrets["hubble-server-certs"]["metadata"]
    assert metadata["labels"] == {"app.kubernetes.io/managed-by": "Helm"}
    assert metadata["annotations"] == {
        "meta.helm.sh/release-name": "cilium",
        "meta.helm.sh/release-namespace": "kube-system",
        "helm.sh/resource-policy": "keep",
    }
    assert "hubble-relay-client-certs" not in storage.secrets


def test_another_users_pending_upgrade_blocks_until_helms_timeout(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    storage = Storage("deployed", "pending-upgrade", ours=False)

    def set_age(minutes: int) -> None:
        moment = datetime.now(UTC) - timedelta(minutes=minutes)
        for secret in storage.secrets.values():
            secret["metadata"]["creationTimestamp"] = moment.isoformat()

    set_age(14)
    with pytest.raises(OxideError, match="revision 2"):
        _run_upgrade_hook(monkeypatch, storage)
    set_age(16)
    _run_upgrade_hook(monkeypatch, storage)
    assert storage.statuses() == ["superseded", "deployed"]
