"""A renamed or replaced component must not create what the cluster already has."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pulumi
import pulumi_hcloud as hcloud
import pytest
from pulumi.runtime import mocks
from pulumi.runtime.mocks import MockMonitor

from oxide_components.clients.hetzner.api import NETWORK
from oxide_components.cluster.state import in_program
from oxide_components.cluster.state.in_program import recorded_state
from oxide_components.components.guards import moved, new_secrets
from tests.support.failed_program import finish_requests
from tests.support.recording import prepare, run_program, shared_loop
from tests.support.states import program_state

SECRETS = "talos:machine/secrets:Secrets"
COMPONENT = "oxide:index:Part"
PATH = f"urn:pulumi:test::oxide::{COMPONENT}"
OLD_SECRETS = f"{PATH}${SECRETS}::old-secrets"
NEW_SECRETS = f"{PATH}${SECRETS}::new-secrets"
ALIAS = f'aliases=["{PATH}::old"]'


def _secrets(authority):
    return {"type": SECRETS, "outputs": {"clientConfiguration": {"caCertificate": authority}}}


@pytest.fixture
def state(monkeypatch):
    """The cluster `demo` below the component `old`, and the secrets of another cluster."""
    bootstrap = {"cluster_name": "demo", "talosconfig": "ca: OWN"}
    resources = {
        f"{PATH}::other": {"type": COMPONENT, "outputs": {}},
        f"{PATH}${SECRETS}::other-secrets": _secrets("OTHER"),
        f"{PATH}::old": {"type": COMPONENT, "outputs": {}},
        OLD_SECRETS: _secrets("OWN"),
        f"{PATH}${NETWORK}::old-network": {"type": NETWORK, "outputs": {"id": "7"}},
        "bootstrap": {"type": "oxide:index:Bootstrap", "outputs": bootstrap},
    }
    for guard in (moved, new_secrets):
        monkeypatch.setattr(
            guard, "recorded_state", AsyncMock(side_effect=lambda: program_state(resources))
        )
    return resources


@pytest.fixture
def listing(state, monkeypatch):
    """What Hetzner lists, for any kind."""
    own = SimpleNamespace(id=7, name="demo", labels={"cluster": "demo"})
    existing = AsyncMock(return_value=[own])
    for guard in (moved, new_secrets):
        monkeypatch.setattr(guard, "existing", existing)
    yield existing
    # End the preview, which the SDK records for the whole process.
    prepare()


class _NewResources(mocks.Mocks):
    def new_resource(self, args):
        return "", {}

    def call(self, args):
        return {}


def _preview_error(declare):
    shared_loop()
    mocks.set_mocks(_NewResources(), project="oxide", stack="test", preview=True)
    try:
        run_program(lambda: declare(pulumi.ComponentResource(COMPONENT, "new")))
    except pulumi.RunError as error:
        finish_requests()
        return str(error)
    return ""


def _creation_error(urn, cluster="demo", *, is_restored=False):
    def declare(component):
        hooks = new_secrets.unless_running(component, cluster, is_restored=is_restored)
        (hook,) = hooks.before_create
        pulumi.Output.from_input(hook(SimpleNamespace(urn=urn)))

    return _preview_error(declare)


def _declare_network(component):
    network = hcloud.Network("new-network", ip_range="10.0.0.0/16")
    moved.refuse_if_moved(component, network, "demo")


@pytest.mark.parametrize(
    ("name", "is_refused"), [("demo-policy-2", True), ("demo-policy-3", False)]
)
def test_a_child_that_the_state_has_below_another_parent_is_refused(
    listing, state, name, is_refused
):
    state[f"{PATH}::new"] = {"type": COMPONENT, "outputs": {}}
    state[f"{PATH}$Policy::demo-policy-2"] = {"type": "Policy", "outputs": {}}

    def declare(component):
        (hook,) = moved.unless_moved(component, name).before_create
        pulumi.Output.from_input(hook(SimpleNamespace(urn=f"moved::{name}", type="Policy")))

    assert _preview_error(declare).endswith(f'aliases=["{PATH}::new"]') is is_refused


def test_renamed_secrets_are_refused_with_the_alias_of_their_own_component(listing):
    assert _creation_error(NEW_SECRETS).endswith(ALIAS)


def test_replaced_secrets_are_refused(listing):
    assert "Do not replace the secrets" in _creation_error(OLD_SECRETS)


def test_secrets_that_the_state_has_lost_are_not_created_again(listing, state):
    del state[OLD_SECRETS]

    assert "missing from the state" in _creation_error(OLD_SECRETS)


def test_without_an_answer_from_hetzner_only_a_new_cluster_gets_secrets(listing):
    listing.return_value = None

    assert "would create new CAs" in _creation_error(NEW_SECRETS)
    assert _creation_error(NEW_SECRETS, "second") == ""


def test_a_cluster_without_servers_needs_its_secrets_only_for_a_restore(listing):
    listing.return_value = []

    assert "would create new CAs" in _creation_error(NEW_SECRETS, is_restored=True)
    assert _creation_error(NEW_SECRETS) == ""


def test_a_renamed_network_is_refused_with_its_alias(listing):
    assert _preview_error(_declare_network).endswith(ALIAS)


def test_another_stacks_network_is_not_reported_as_renamed(listing):
    listing.return_value[0].id = 8

    assert _preview_error(_declare_network) == ""


def test_an_unreadable_state_is_a_warning(monkeypatch):
    warnings = []
    monkeypatch.setattr(MockMonitor, "Invoke", Mock(side_effect=OSError("denied")))
    monkeypatch.setattr(pulumi.log, "warn", warnings.append)
    monkeypatch.setattr(in_program, "is_offline", lambda: False)
    prepare()

    assert shared_loop().run_until_complete(recorded_state()).resources == []
    assert warnings[0].endswith("denied")
