"""The first refresh after each restore, and no other, makes Pulumi apply the Helm values again."""

import re
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from itertools import count
from types import SimpleNamespace

import pulumi
import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.bootstrap import restore_label
from oxide_components.cluster.bootstrap.bootstrap_props import BootstrapProps
from oxide_components.common.facts import naming
from oxide_components.components.addons import lost_changes
from oxide_components.errors import OxideError
from oxide_components.provider.bootstrap import bootstrap
from oxide_components.provider.bootstrap.api_gate import ApiGate
from oxide_components.provider.bootstrap.bootstrap import BootstrapLifeCycle
from tests.support.certificates import kubeconfig
from tests.support.fakes.kubernetes.stored_objects import StoredObjects
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.fakes.pulumi.engine import Engine
from tests.support.hetzner_project import Hetzner
from tests.support.recording import shared_loop

GATE = {"cluster_name": "demo", "kubeconfig": kubeconfig(300), "restore_from": "./etcd.db"}
BOOTSTRAP = {
    "cluster_name": "demo",
    "talosconfig": "context: planted-talosconfig",
    "restore_from": "./etcd.db",
}
CONTROL_PLANE = {"name": "demo-cp-1", "private_address": "10.0.0.11", "public_address": ""}


class Stack:
    """A stack in which an update with etcd data resumes the last restore."""

    def __init__(self, hetzner, monkeypatch):
        self.hetzner = hetzner
        server_id = str(hetzner.client.servers.get_by_name("demo-cp-1").id)
        self._inputs = {**BOOTSTRAP, "control_planes": [{**CONTROL_PLANE, "server_id": server_id}]}
        self.gate = Engine(ApiGate)
        self.gate.up(GATE)
        self._monkeypatch = monkeypatch

    def up(self, *, has_data, is_killed=False):
        def restore(*_):
            if is_killed:
                raise OxideError("killed")

        holder = "demo-cp-1" if has_data else None
        self._monkeypatch.setattr(bootstrap, "_find_data_holder", lambda *_, **__: holder)
        self._monkeypatch.setattr(bootstrap, "_talosctl_bootstrap", restore)
        DictLifeCycle(BootstrapLifeCycle()).update("demo", self._inputs, self._inputs)
        self.gate.up(GATE)

    def description(self):
        """Return the input of a Helm release that makes Pulumi upgrade it."""

        async def recorder(_kubeconfig):
            names = ("incomplete_releases", "refreshed_restores")
            outputs = {
                name: pulumi.Output.from_input(self.gate.outputs.get(name)) for name in names
            }
            return SimpleNamespace(**outputs)

        self._monkeypatch.setattr(lost_changes, "_recorder", recorder)
        return shared_loop().run_until_complete(lost_changes.release_description("cilium", ""))

    def refreshed_description(self):
        self.gate.refresh()
        return self.description()


@pytest.fixture
def stack(monkeypatch):
    StoredObjects(monkeypatch)
    monkeypatch.setattr(BootstrapProps, "locked", lambda _props: nullcontext())
    monkeypatch.setattr(bootstrap, "_attach_servers", lambda _props: None)
    monkeypatch.setattr(bootstrap, "_wait_for_startup", lambda *_: None)
    times = (datetime(2027, 1, 1, tzinfo=UTC) + timedelta(hours=hour) for hour in count())
    monkeypatch.setattr(restore_label, "hetzner_time", lambda: next(times))
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        monkeypatch.setattr(this_run(), "account", Account(token=TOKEN, endpoint=f"{root}/v1"))
        hetzner = Hetzner(root)
        hetzner.add("demo-cp-1", "cx33", naming.labels("demo", pool="cp", index=1))
        other = {**naming.labels("other", pool="cp", index=1), naming.LABEL_RESTORE: "30000101"}
        hetzner.add("other-cp-1", "cx33", other)
        yield Stack(hetzner, monkeypatch)


def test_an_update_that_restores_nothing_changes_no_release(stack):
    with pytest.raises(OxideError, match="nothing was restored"):
        stack.up(has_data=True)

    assert stack.refreshed_description() is None


def test_each_restore_changes_the_releases_once_in_the_next_refresh(stack):
    descriptions = [None]
    for _ in range(2):
        stack.up(has_data=False)
        assert stack.description() == descriptions[-1]

        assert stack.refreshed_description() not in descriptions
        descriptions.append(stack.description())

        stack.up(has_data=True)
        assert stack.refreshed_description() == descriptions[-1]


def test_a_restore_counts_although_its_update_was_killed(stack):
    with pytest.raises(OxideError, match="killed"):
        stack.up(has_data=False, is_killed=True)

    assert stack.refreshed_description()


def test_a_new_control_plane_without_the_label_changes_no_release(stack):
    stack.up(has_data=False)
    description = stack.refreshed_description()
    server = stack.hetzner.client.servers.get_by_name("demo-cp-1")
    server.update(labels=naming.labels("demo", pool="cp", index=1))

    assert stack.refreshed_description() == description


def test_a_refresh_takes_over_a_corrected_label(stack):
    stack.gate.outputs["refreshed_restores"] = 29990101000000
    stack.up(has_data=False)

    assert stack.refreshed_description().endswith("After restore 20270101000000")


def test_a_restore_by_an_earlier_release_keeps_its_number(stack):
    stack.gate.outputs["restores"] = 2
    stack.gate.up(GATE)

    assert stack.refreshed_description() == "Applied by Pulumi. After restore 2"


def test_a_refused_label_stops_no_restore_and_can_be_added_later(stack, monkeypatch):
    warnings = []
    monkeypatch.setattr(restore_label, "log_warning", lambda _urn, text: warnings.append(text))
    servers = stack.hetzner.client.servers
    servers.get_by_name("demo-cp-1").update(name="renamed")
    with monkeypatch.context() as outage:
        outage.setattr(
            this_run(), "account", Account(token="x" * 64, endpoint=this_run().account.endpoint)
        )
        stack.up(has_data=False)
    assert stack.refreshed_description() is None

    id_, key, value = re.search(r"add-label --overwrite (\d+) (\S+)=(\d+)`", warnings[0]).groups()
    server = servers.get_by_id(int(id_))
    server.update(labels={**server.labels, key: value})

    assert stack.refreshed_description()
