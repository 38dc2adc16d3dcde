"""Each value of `backup.restoreFrom` restores once, and an update without its restore fails."""

import re
import subprocess
from contextlib import nullcontext
from pathlib import Path

import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.bootstrap import refusals
from oxide_components.cluster.bootstrap.bootstrap_props import BootstrapProps
from oxide_components.common.facts import naming
from oxide_components.errors import OxideError
from oxide_components.provider.bootstrap import bootstrap
from oxide_components.provider.bootstrap.bootstrap import Bootstrap
from tests.support.fakes.pulumi.dict_life_cycle import this_run
from tests.support.fakes.pulumi.engine import Engine, FailedError
from tests.support.hetzner_project import Hetzner


class Stack:
    """One control plane. `data` is the file that its etcd has started from."""

    def __init__(self, hetzner, monkeypatch):
        hetzner.add("demo-cp-1", "cx33", naming.labels("demo", pool="cp", index=1))
        self.server = hetzner.client.servers.get_by_name("demo-cp-1")
        self.engine = Engine(Bootstrap)
        self.data = None
        self.is_killed = False
        monkeypatch.setattr(BootstrapProps, "locked", lambda _props: nullcontext())
        monkeypatch.setattr(bootstrap, "_attach_servers", lambda _props: None)
        monkeypatch.setattr(bootstrap, "_find_data_holder", lambda *_, **__: self.data and "cp-1")
        monkeypatch.setattr(bootstrap, "_talosctl_bootstrap", self._bootstrap)
        monkeypatch.setattr(bootstrap, "_wait_for_startup", self._wait)

    def _bootstrap(self, _talosctl, _node, snapshot):
        self.data = snapshot or "nothing"

    def _wait(self, *_):
        if self.is_killed:
            self.is_killed = False
            raise OxideError("killed")

    def inputs(self, snapshot, server_id=None):
        address = self.server.public_net.ipv4.ip
        node = {"name": "demo-cp-1", "private_address": "10.0.0.11", "public_address": address}
        node["server_id"] = server_id or str(self.server.id)
        return {"cluster_name": "demo", "control_planes": [node], "restore_from": snapshot}

    def up(self, snapshot=None, **changes):
        """Return the error, if any."""
        try:
            self.engine.up(self.inputs(snapshot, **changes))
        except FailedError as error:
            return str(error)
        return ""

    def restore(self, snapshot):
        self.data = None
        assert self.up(snapshot) == ""
        assert self.data == snapshot

    def kill_restore(self, snapshot):
        self.data = None
        self.is_killed = True
        assert self.up(snapshot) == "killed"


@pytest.fixture
def new_stack(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("a.db", "b.db", "monday.latest", "tuesday.latest"):
        Path(name).write_text(name)
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        monkeypatch.setattr(this_run(), "account", Account(token=TOKEN, endpoint=f"{root}/v1"))
        yield Stack(Hetzner(root), monkeypatch)


@pytest.fixture
def stack(new_stack):
    assert new_stack.up() == ""
    return new_stack


def test_an_update_fails_until_etcd_is_wiped_or_the_setting_is_removed(stack):
    for _ in range(2):
        assert "nothing was restored from a.db" in stack.up("a.db")
    assert stack.up() == ""
    stack.restore("a.db")


def test_a_leftover_value_stops_no_update_and_restores_only_as_advised(stack):
    stack.restore("a.db")
    assert stack.up("a.db") == ""

    stack.data = None
    error = stack.up("a.db")

    assert "a.db is not restored again" in error
    assert stack.data is None
    subprocess.run(re.search("`(cp .*?)`", error)[1], shell=True, check=True)  # noqa: S602
    stack.restore(re.search(r"backup\.restoreFrom (\S+)`", error)[1])


def test_a_leftover_value_creates_no_control_planes_after_all_are_lost(stack, monkeypatch):
    stack.restore("a.db")
    stack.server.delete().wait_until_finished()
    monkeypatch.setattr(refusals, "wrong_project_refusal", lambda *_: None)
    monkeypatch.setattr(BootstrapProps, "has_leftovers", lambda _: True)

    assert "All control plane servers would be new" in stack.up("a.db", server_id="9")


def test_latest_stays_used_when_the_bucket_gets_a_newer_snapshot(stack):
    stack.restore("monday.latest")
    assert stack.up("tuesday.latest") == ""

    stack.data = None

    assert "is not restored again" in stack.up("tuesday.latest")


def test_a_value_restores_again_after_its_removal_or_with_a_new_file(stack):
    stack.restore("a.db")
    stack.up()
    stack.restore("a.db")
    Path("a.db").write_text("newer")
    stack.restore("a.db")


def test_a_killed_restore_is_finished_by_the_next_update(stack):
    stack.kill_restore("a.db")

    assert "nothing was restored from b.db" in stack.up("b.db")
    assert stack.up("a.db") == ""


def test_a_killed_restore_into_a_new_stack_is_finished(new_stack):
    new_stack.kill_restore("a.db")

    assert new_stack.up("a.db") == ""


def test_a_killed_first_bootstrap_does_not_count_as_a_restore(new_stack):
    new_stack.kill_restore(None)

    assert "nothing was restored" in new_stack.up("a.db")


@pytest.mark.parametrize("restore", [Stack.restore, Stack.kill_restore])
def test_an_earlier_restore_of_the_same_file_does_not_count_for_a_new_request(stack, restore):
    restore(stack, "a.db")
    stack.up()

    assert "nothing was restored" in stack.up("a.db")
    stack.kill_restore("a.db")
    assert stack.up("a.db") == ""


@pytest.mark.parametrize(("recorded", "now"), [("a.db", "a.db"), ("monday", "tuesday.latest")])
def test_a_value_that_an_earlier_release_has_recorded_counts_as_used(stack, recorded, now):
    stack.engine.recorded(stack.inputs(recorded), stack.inputs(recorded))
    assert stack.up(now) == ""

    stack.data = None

    assert "is not restored again" in stack.up(now)
    stack.restore("b.db")
