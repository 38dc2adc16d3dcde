"""The guarded bootstrap, tested with a fake talosctl that responds from a table."""

import stat
import sys
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any, ClassVar

import pytest
from pulumi.output import Unknown
from pulumi.runtime.rpc import UNKNOWN

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.cluster.bootstrap import refusals as bootstrap_refusals
from oxide_components.cluster.bootstrap.bootstrap_props import BootstrapProps
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.nodes import polling
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.common.process import progress
from oxide_components.engine.properties import load
from oxide_components.errors import OxideError
from oxide_components.provider.bootstrap import bootstrap
from oxide_components.provider.bootstrap.bootstrap import BootstrapLifeCycle
from tests.support.fakes.nodes.cluster import service_text
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run

# Importing site, json or pathlib would multiply the time of each call.
_FAKE = """#!{python} -IS
import sys
table = eval(open({table!r}).read())
flags = [a for a in sys.argv[1:] if a.startswith("--")]
words = [a for a in sys.argv[1:] if not a.startswith("--")]
node = next(f for f in flags if f.startswith("--nodes=")).split("=")[1]
recovery = [f for f in flags if f.startswith("--recover-")]
with open({log!r}, "a") as log:
    log.write(" ".join([node, *words, *recovery]) + "\\n")
answer = table["answers"].get(f"{{node}} {{' '.join(words)}}")
if answer is None:
    print("error: rpc error: code = Unavailable desc = no route to host", file=sys.stderr)
    sys.exit(1)
if words[-1] == "start":
    table["answers"][" ".join([node, *words[:-1]])] = {running!r}
    print(table, file=open({table!r}, "w"))
if "bootstrap" in words and not answer.startswith("error"):
    lacks_image = table["pulls_that_fail"] > 0
    table["pulls_that_fail"] -= 1
    for key in table["answers"]:
        if key.endswith("etcd members") and not lacks_image:
            table["answers"][key] = "member"
    print(table, file=open({table!r}, "w"))
if answer.startswith("error"):
    print(answer, file=sys.stderr)
    sys.exit(1)
print(answer)
"""


class FakeTalos:
    """A talosctl on PATH with scripted responses and a log of its calls."""

    def __init__(self, directory: Path) -> None:
        self._table = directory / "table.txt"
        self._log = directory / "calls.log"
        self._log.touch()
        script = directory / "talosctl"
        script.write_text(
            _FAKE.format(
                python=sys.executable,
                table=str(self._table),
                log=str(self._log),
                running=service_text(),
            )
        )
        script.chmod(script.stat().st_mode | stat.S_IXUSR)

    def answer(self, answers: dict[str, str], *, pulls_that_fail: int = 0) -> None:
        """
        Set the answers by node and words. After a bootstrap etcd runs, unless it lacks its image.
        """
        table = {"answers": answers, "pulls_that_fail": pulls_that_fail}
        self._table.write_text(repr(table))

    def calls(self, word: str) -> list[str]:
        return [line for line in self._log.read_text().splitlines() if word in line.split()]


class FakeHetzner:
    """A Hetzner project with only these servers."""

    all: ClassVar[list[Any]] = []

    @property
    def servers(self) -> FakeHetzner:
        return self

    def get_all(self, **_selector: Any) -> list[Any]:
        return self.all


def _server(id_: str, address: str) -> Any:
    ipv4 = SimpleNamespace(ip=address) if address else None
    public_net = SimpleNamespace(ipv4=ipv4)
    return SimpleNamespace(id=int(id_), status="running", public_net=public_net, labels={})


def _set_hetzner_servers(monkeypatch: pytest.MonkeyPatch, ids: dict[int, str] | None) -> None:
    """Make Hetzner list control planes with these server IDs. None makes it unreachable."""
    servers = ids and {f"demo-cp-{i}": _server(id_, f"192.0.2.{i}") for i, id_ in ids.items()}
    monkeypatch.setattr(BootstrapProps, "list_servers", lambda *_: servers)


SERVER_IDS = {1: "1001", 2: "1002", 3: "1003"}
"""IDs of the servers in the state."""


@pytest.fixture
def talos(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeTalos:
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    # Locks are machine-wide: another test run must not stop this one.
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr(bootstrap, "BOOT_TIMEOUT", 0.0)
    monkeypatch.setattr(bootstrap, "ETCD_TIMEOUT", 0.0)
    monkeypatch.setattr(hetzner_api, "client", lambda *_: FakeHetzner())
    monkeypatch.chdir(tmp_path)
    Path("etcd.db").write_bytes(b"checksum")
    return FakeTalos(tmp_path)


def _props() -> dict[str, Any]:
    return {
        "cluster_name": "demo",
        "talosconfig": "context: planted-talosconfig",
        "control_planes": [
            {
                "name": f"demo-cp-{index}",
                "private_address": f"10.0.0.1{index}",
                "public_address": f"192.0.2.{index}",
                "server_id": str(1000 + index),
            }
            for index in (1, 2, 3)
        ],
        "subnet_id": "5-10.0.0.0/24",
        "urn": "",
    }


def _answers(has_data: dict[int, bool | None], bootstrap_response: str = "done") -> dict[str, str]:
    """Responses of control planes with data (True), without data (False), or unreachable (None)."""
    answers = {}
    for index, data in has_data.items():
        if data is None:
            continue
        node = f"10.0.0.1{index}"
        answers |= {
            f"{node} list /var/lib/etcd": "NODE   NAME\n.\nmember" if data else "NODE   NAME\n.",
            f"{node} get machinestatus": "spec:\n    stage: booting",
            f"{node} version": "Server: Tag: v1.14.9",
            f"{node} bootstrap": bootstrap_response,
            f"{node} etcd members": "member" if data else "error: no etcd",
            f"{node} etcd status": f"NODE        LEADER    LEARNER   ERRORS\n{node}   12ab      false     ",
        }
    return answers


EMPTY: dict[int, bool | None] = {1: False, 2: False, 3: False}


def test_a_learner_that_has_not_started_yet_prevents_a_bootstrap(talos: FakeTalos) -> None:
    joined = {"10.0.0.12 list /var/lib/etcd": "NODE   NAME\n.\n.talos-learner"}
    talos.answer(_answers(EMPTY) | joined)

    with pytest.raises(OxideError, match="etcd after 0 s"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == []


def test_a_fresh_cluster_is_bootstrapped_once_on_the_first_control_plane(talos: FakeTalos) -> None:
    talos.answer(_answers(EMPTY))

    DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == ["10.0.0.11 bootstrap"]


def test_a_node_whose_etcd_directory_does_not_exist_yet_holds_no_data(talos: FakeTalos) -> None:
    missing = (
        "error: rpc error: code = Unknown desc = lstat /var/lib/etcd: no such file or directory"
    )
    answers = _answers(EMPTY)
    talos.answer(
        {
            **answers,
            **{key: missing for key in answers if " list " in key},
            **{f"10.0.0.1{i} list /var/lib": "NODE   NAME\n.\nkubelet" for i in EMPTY},
        }
    )

    DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == ["10.0.0.11 bootstrap"]


@pytest.mark.parametrize(
    "disk",
    ["NODE   NAME\n.", "error: rpc error: code = Unknown desc = lstat /var/lib: no such file"],
)
def test_a_node_that_has_not_mounted_its_disk_is_not_taken_for_an_empty_one(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch, disk: str
) -> None:
    monkeypatch.setattr("oxide_components.provider.bootstrap.bootstrap.BOOT_TIMEOUT", 0)
    missing = (
        "error: rpc error: code = Unknown desc = lstat /var/lib/etcd: no such file or directory"
    )
    talos.answer(
        {
            **_answers(EMPTY),
            "10.0.0.12 list /var/lib/etcd": missing,
            "10.0.0.12 list /var/lib": disk,
        }
    )

    with pytest.raises(OxideError, match="cp-2 has not mounted its disk"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == []


def test_the_error_suggests_admin_cidrs_if_all_control_planes_are_unreachable(
    talos: FakeTalos,
) -> None:
    talos.answer({})
    with pytest.raises(
        OxideError, match=r"timed out waiting for .* after 0 s: demo-cp-1: .*adminCidrs"
    ):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())


@pytest.mark.parametrize("private", [False, True])
def test_the_error_omits_admin_cidrs_for_a_private_or_partly_reachable_cluster(
    talos: FakeTalos, private: bool
) -> None:
    talos.answer({} if private else _answers({**EMPTY, 3: None}))
    props = _props()
    if private:
        for node in props["control_planes"]:
            node["public_address"] = node["private_address"]

    with pytest.raises(OxideError, match=r"timed out waiting for .* after 0 s: demo-cp-") as raised:
        DictLifeCycle(BootstrapLifeCycle()).create(props)

    assert "adminCidrs" not in str(raised.value)


def test_a_first_boot_that_hangs_gets_a_reset_and_no_lockout_as_advice(talos, monkeypatch):
    refusal = "error: dial tcp 192.0.2.1:50000: connect: connection refused"
    talos.answer({f"10.0.0.1{i} list /var/lib/etcd": refusal for i in (1, 2, 3)})
    # The third server has been deleted.
    servers = {"demo-cp-1": _server("1001", ""), "demo-cp-2": _server("1002", "")}
    servers["demo-cp-2"].status = "off"
    monkeypatch.setattr(Project, "by_node", lambda _project: servers)

    with pytest.raises(OxideError) as raised:
        DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert str(raised.value).split("`")[1] == "hcloud server reset 1001"
    assert "adminCidrs" not in str(raised.value)


@pytest.mark.parametrize("member", [1, 2, 3])
def test_the_bootstrap_is_skipped_if_any_control_plane_has_etcd_data(
    talos: FakeTalos, member: int
) -> None:
    talos.answer(_answers({**EMPTY, member: True}))

    DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == []


@pytest.mark.parametrize("unreachable", [1, 2, 3])
def test_an_unreachable_control_plane_blocks_the_bootstrap(
    talos: FakeTalos, unreachable: int
) -> None:
    talos.answer(_answers({**EMPTY, unreachable: None}))

    with pytest.raises(OxideError, match=f"demo-cp-{unreachable}"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == []


def test_no_node_is_bootstrapped_while_an_existing_etcd_member_restarts(talos: FakeTalos) -> None:
    answers = _answers({**EMPTY, 2: True})
    answers["10.0.0.12 etcd members"] = "error: etcd is starting"
    talos.answer(answers)

    with pytest.raises(OxideError, match="etcd"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == []


def test_an_already_exists_error_counts_as_a_successful_bootstrap(talos: FakeTalos) -> None:
    refusal = "error: rpc error: code = AlreadyExists desc = etcd data directory is not empty"
    answers = _answers(EMPTY, refusal)
    answers["10.0.0.11 etcd members"] = "member"
    talos.answer(answers)

    DictLifeCycle(BootstrapLifeCycle()).create(_props())


@pytest.mark.parametrize("reason", ["bootstrap is not available yet", "time is not in sync yet"])
def test_a_node_that_still_boots_is_waited_for(
    talos: FakeTalos, reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    refusal = f"error: rpc error: code = FailedPrecondition desc = {reason}"
    talos.answer(_answers(EMPTY, refusal))
    monkeypatch.setattr(bootstrap, "ETCD_TIMEOUT", 30.0)
    ready = iter([_answers(EMPTY)])

    def pause(_seconds: float) -> None:
        for answers in ready:
            talos.answer(answers)
            break

    clock = SimpleNamespace(monotonic=time.monotonic, sleep=pause)
    monkeypatch.setattr("oxide_components.common.process.progress.time", clock)

    DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert len(talos.calls("bootstrap")) == 2


NO_IMAGE = 'Failed to run pre stage: failed to pull image "registry.k8s.io/etcd:v3.6.12": not found'


@pytest.fixture
def long_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Use longer timeouts, and check for failed Talos services on every poll."""
    monkeypatch.setattr(bootstrap, "ETCD_TIMEOUT", 30.0)
    monkeypatch.setattr(bootstrap, "BOOT_TIMEOUT", 30.0)
    monkeypatch.setattr(polling, "REVIVAL_INTERVAL", 0.0)
    monkeypatch.setattr(
        "oxide_components.common.process.progress.time.sleep", lambda _seconds: None
    )


def test_the_bootstrap_is_retried_on_the_same_node_after_a_failed_image_pull(
    talos: FakeTalos, long_timeouts: None, messages: list[str]
) -> None:
    failed_etcd = {"10.0.0.11 service etcd": service_text(NO_IMAGE)}
    talos.answer({**_answers(EMPTY), **failed_etcd}, pulls_that_fail=1)

    DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == ["10.0.0.11 bootstrap"] * 2
    assert messages == [f"demo-cp-1: bootstrapping etcd again: {NO_IMAGE}"]


@pytest.mark.parametrize(
    ("nodes_with_data", "event"),
    [
        # Another process has bootstrapped the cluster in the meantime.
        ([3], NO_IMAGE),
        (
            [],
            "Failed to run pre stage: error verifying snapshot: snapshot file integrity check failed",
        ),
    ],
)
def test_the_bootstrap_is_not_retried_with_existing_data_or_a_corrupt_snapshot(
    talos: FakeTalos,
    long_timeouts: None,
    monkeypatch: pytest.MonkeyPatch,
    nodes_with_data: list[int],
    event: str,
) -> None:
    monkeypatch.setattr(bootstrap, "ETCD_TIMEOUT", 1.0)
    answers = {**_answers(EMPTY), "10.0.0.11 service etcd": service_text(event)}
    talos.answer(answers, pulls_that_fail=9)
    original = bootstrap._talosctl_bootstrap

    def bootstrapped(*args: Any) -> None:
        original(*args)
        data_listings = {
            f"10.0.0.1{i} list /var/lib/etcd": "NODE   NAME\n.\nmember" for i in nodes_with_data
        }
        talos.answer({**answers, **data_listings}, pulls_that_fail=9)

    monkeypatch.setattr(bootstrap, "_talosctl_bootstrap", bootstrapped)
    with pytest.raises(OxideError, match="etcd after 1 s"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == ["10.0.0.11 bootstrap"]


def test_a_first_kubelet_without_an_image_names_the_way_out(talos: FakeTalos) -> None:
    answers = {
        **_answers(EMPTY),
        "10.0.0.11 service kubelet": service_text(NO_IMAGE),
        "10.0.0.11 logs controller-runtime": "",
        "10.0.0.11 get machineconfig v1alpha1 -o yaml": "spec: '{}'",
    }
    talos.answer(answers)

    with pytest.raises(OxideError, match=r"kubelet is not running.*`pulumi destroy`"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())


def test_an_etcd_that_does_not_start_names_the_commands_that_show_why(talos: FakeTalos) -> None:
    talos.answer(_answers(EMPTY), pulls_that_fail=1)

    with pytest.raises(OxideError, match=r"oxide access.*`talosctl -n 10.0.0.11 service etcd`"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())


def test_the_bootstrap_restarts_a_failed_kubelet_on_the_first_control_plane(
    talos: FakeTalos, long_timeouts: None, messages: list[str]
) -> None:
    answers = {
        **_answers(EMPTY),
        "10.0.0.11 version": "ok",
        "10.0.0.11 service kubelet": service_text(NO_IMAGE),
        "10.0.0.11 service kubelet start": "started",
    }
    talos.answer(answers)

    DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("start") == ["10.0.0.11 service kubelet start"]
    assert messages == [f"demo-cp-1: restarting its kubelet: {NO_IMAGE}"]


def test_a_control_plane_that_a_killed_run_has_left_off_is_started_once(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch
) -> None:
    talos.answer(_answers({1: False, 2: None, 3: False}))
    monkeypatch.setattr(bootstrap, "BOOT_TIMEOUT", 30.0)
    monkeypatch.setattr(bootstrap, "POWER_CHECK_AFTER", 0.0)
    monkeypatch.setattr(
        "oxide_components.common.process.progress.time.sleep", lambda _seconds: None
    )
    started: list[str] = []

    def power(project: Project, name: str, *, on: bool) -> bool:
        assert (project.cluster, on) == ("demo", True)
        started.append(name)
        talos.answer(_answers(EMPTY))
        return True

    monkeypatch.setattr(Project, "power", power)
    DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert started == ["demo-cp-2"]
    assert talos.calls("bootstrap") == ["10.0.0.11 bootstrap"]


def test_a_permanent_bootstrap_error_is_one_line_without_secrets(talos: FakeTalos) -> None:
    refusal = "error: rpc error: code = PermissionDenied desc = not authorized"
    talos.answer(_answers(EMPTY, refusal))

    with pytest.raises(OxideError, match="not authorized") as caught:
        DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert "\n" not in str(caught.value)
    assert "planted" not in str(caught.value)


def test_the_bootstrap_fails_if_talosctl_is_not_on_the_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))

    with pytest.raises(OxideError, match="talosctl is not on PATH"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())


@pytest.fixture
def messages(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The provider's persistent messages in the engine's display."""
    texts: list[str] = []

    def log(_urn: str | None, text: str, *, ephemeral: bool, severity: Any) -> None:
        if not ephemeral:
            texts.append(text)

    monkeypatch.setattr(progress, "_log", log)
    return texts


def _restoring() -> dict[str, Any]:
    return {**_props(), "restore_from": "./etcd.db"}


def _on_servers(*ids: object, **more: Any) -> dict[str, Any]:
    planned = _props()["control_planes"]
    nodes = [{**planned[index], "server_id": id_} for index, id_ in enumerate(ids)]
    return {**_props(), **more, "control_planes": nodes}


def _refusals(olds: dict[str, Any], news: dict[str, Any]) -> list[str]:
    return [
        failure.reason
        for failure in DictLifeCycle(BootstrapLifeCycle()).check(olds, news).failures or []
    ]


@pytest.mark.parametrize(
    ("size", "flags"), [(4128, ""), (4096, " --recover-skip-hash-check")], ids=["sent", "copied"]
)
def test_a_cluster_without_data_starts_from_the_snapshot(
    talos: FakeTalos, messages: list[str], size: int, flags: str
) -> None:
    Path("etcd.db").write_bytes(bytes(size))
    talos.answer(_answers(EMPTY))

    DictLifeCycle(BootstrapLifeCycle()).update("demo", _props(), _restoring())

    assert talos.calls("bootstrap") == [f"10.0.0.11 bootstrap --recover-from=./etcd.db{flags}"]
    assert messages == [
        "etcd was restored from ./etcd.db; backup.restoreFrom is no longer needed: `pulumi config rm --path backup.restoreFrom`. "
        "Before you refresh the stack, run `oxide reconnect --after-restore` (docs/restore.md#after-a-restore)"
    ]


ON_1_15 = {"10.0.0.11 version": "Server: Tag: v1.15.1"}
UNREGISTERED = ON_1_15 | {
    "10.0.0.11 service etcd": 'error: service "etcd" is not registered on any nodes',
    "10.0.0.11 get etcdbootstraprequest -o yaml": "metadata: {finalizers: [etcd.Controller]}",
}
UNREADABLE = "error recovering from the snapshot: expected sha256 [1], got [2]"
REJECTED = UNREGISTERED | {
    "10.0.0.11 get etcdmembershipstatus -o yaml": (
        "spec: {phase: joining, error: "
        f"'failed to recover etcd from the snapshot: {UNREADABLE}; no endpoints'}}"
    )
}


@pytest.mark.parametrize(
    "answers",
    [REJECTED, {"10.0.0.11 service etcd": service_text(f"Failed to run pre stage: {UNREADABLE}")}],
    ids=["1.15", "1.14"],
)
def test_a_rejected_snapshot_ends_the_restore_at_once(
    talos: FakeTalos, long_timeouts: None, answers: dict[str, str]
) -> None:
    talos.answer(_answers(EMPTY) | answers, pulls_that_fail=9)

    with pytest.raises(OxideError, match=r"rejects the snapshot ./etcd.db: .*got .*\. To go on"):
        DictLifeCycle(BootstrapLifeCycle()).update("demo", _props(), _restoring())

    assert talos.calls("members") == ["10.0.0.11 etcd members"]


def test_the_rejection_of_an_earlier_snapshot_does_not_end_a_restore(talos: FakeTalos) -> None:
    pending = {"10.0.0.11 get etcdbootstraprequest -o yaml": "metadata: {id: bootstrap}"}
    talos.answer(_answers(EMPTY) | REJECTED | pending, pulls_that_fail=9)

    with pytest.raises(OxideError, match=r"etcd after 0 s.*\(bootstrapping\)"):
        DictLifeCycle(BootstrapLifeCycle()).update("demo", _props(), _restoring())


def test_an_etcd_that_is_no_service_yet_is_explained_by_its_membership(talos: FakeTalos) -> None:
    status = {"10.0.0.11 get etcdmembershipstatus -o yaml": "spec: {phase: preparing}"}
    talos.answer(_answers(EMPTY) | UNREGISTERED | status, pulls_that_fail=9)

    with pytest.raises(OxideError, match=r"\(preparing\).*10.0.0.11 get etcdmembershipstatus`"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())


def test_the_bootstrap_is_not_repeated_while_talos_retries_the_pull(
    talos: FakeTalos, long_timeouts: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bootstrap, "ETCD_TIMEOUT", 0.0)
    failed_etcd = {"10.0.0.11 service etcd": service_text(NO_IMAGE)}
    talos.answer(_answers(EMPTY) | ON_1_15 | failed_etcd, pulls_that_fail=9)

    with pytest.raises(OxideError, match="failed to pull image"):
        DictLifeCycle(BootstrapLifeCycle()).create(_props())

    assert talos.calls("bootstrap") == ["10.0.0.11 bootstrap"]


def test_a_restore_waits_for_a_control_plane_that_is_being_wiped(talos: FakeTalos) -> None:
    wiped = {"10.0.0.12 get machinestatus": "spec:\n    stage: resetting"}
    talos.answer(_answers({**EMPTY, 2: True}) | wiped)

    with pytest.raises(OxideError, match="demo-cp-2: its reset has not finished"):
        DictLifeCycle(BootstrapLifeCycle()).update("demo", _props(), _restoring())

    assert talos.calls("bootstrap") == []


@pytest.mark.parametrize("member", [1, 2, 3])
def test_the_restore_fails_if_the_only_reachable_node_has_etcd_data(
    talos: FakeTalos, member: int
) -> None:
    unreachable: dict[int, bool | None] = {1: None, 2: None, 3: None}
    talos.answer(_answers({**unreachable, member: True}))

    with pytest.raises(OxideError, match=f"nothing was restored .* demo-cp-{member} still has"):
        DictLifeCycle(BootstrapLifeCycle()).update("demo", _props(), _restoring())

    assert talos.calls("bootstrap") == []


@pytest.mark.parametrize("unreachable", [1, 2, 3])
def test_nothing_is_restored_while_an_unreachable_control_plane_may_hold_data(
    talos: FakeTalos, unreachable: int
) -> None:
    talos.answer(_answers({**EMPTY, unreachable: None}))

    with pytest.raises(OxideError, match=f"demo-cp-{unreachable}"):
        DictLifeCycle(BootstrapLifeCycle()).update("demo", _props(), _restoring())

    assert talos.calls("bootstrap") == []


def test_a_restore_names_the_node_whose_existing_etcd_data_does_not_start(talos: FakeTalos) -> None:
    answers = _answers({**EMPTY, 2: True})
    answers["10.0.0.12 etcd members"] = "error: etcdserver: no leader"
    talos.answer(answers)

    with pytest.raises(OxideError, match="demo-cp-2 still has etcd data"):
        DictLifeCycle(BootstrapLifeCycle()).update("demo", _props(), _restoring())


def test_a_restore_fails_if_a_control_plane_remains_a_learner(talos: FakeTalos) -> None:
    answers = _answers(EMPTY)
    answers["10.0.0.13 etcd status"] = answers["10.0.0.13 etcd status"].replace("false", "true")
    talos.answer(answers)

    with pytest.raises(OxideError, match="demo-cp-3: is a learner"):
        DictLifeCycle(BootstrapLifeCycle()).update("demo", _props(), _restoring())


@pytest.mark.parametrize("ids", [("1", "2", "3"), (Unknown(), Unknown(), Unknown()), ("9",)])
def test_recreating_all_control_planes_is_rejected_without_a_snapshot(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch, ids: tuple[object, ...]
) -> None:
    talos.answer({})
    _set_hetzner_servers(monkeypatch, {})
    monkeypatch.setattr(BootstrapProps, "has_leftovers", lambda _: True)
    (refusal,) = _refusals(_props(), _on_servers(*ids))

    assert "Set backup.restoreFrom to an etcd snapshot" in refusal
    assert _refusals(_props(), _on_servers(*ids, restore_from="./etcd.db")) == []


@pytest.mark.parametrize("restoring", [{}, {"restore_from": "./etcd.db"}])
def test_deleted_control_planes_are_not_recreated_if_quorum_is_lost(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch, restoring: dict[str, str]
) -> None:
    talos.answer(_running_cluster([1, 2, 3], 2, 3))
    _set_hetzner_servers(monkeypatch, {1: "1001"})
    (refusal,) = _refusals(_props(), _on_servers("1001", Unknown(), Unknown(), **restoring))

    assert "the servers of demo-cp-2, demo-cp-3 are gone" in refusal
    assert "'All control planes are lost'" in refusal
    assert _refusals(_props(), _on_servers("1001", "1002", Unknown(), **restoring)) == []


def test_quorum_loss_is_detected_even_if_replacement_servers_already_exist(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch
) -> None:
    talos.answer(_running_cluster([1, 2, 3], 2, 3))
    _set_hetzner_servers(monkeypatch, {1: "1001", 2: "7", 3: "7"})
    (refusal,) = _refusals(_props(), _on_servers("1001", "7", "7"))

    assert "the servers of demo-cp-2, demo-cp-3 are gone" in refusal


def test_deleted_control_planes_that_never_joined_etcd_can_be_recreated(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch
) -> None:
    talos.answer(_running_cluster([1], 2, 3))
    _set_hetzner_servers(monkeypatch, {1: "1001"})
    assert _refusals(_props(), _on_servers("1001", Unknown(), Unknown())) == []


def test_a_server_being_replaced_is_not_reported_as_missing_from_the_state(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    _set_hetzner_servers(monkeypatch, SERVER_IDS)
    this_run().shared(Activity, "demo").replaced_control_planes = {"demo-cp-3"}
    assert _refusals(_props(), _on_servers("1001", "1002", Unknown())) == []
    (refusal,) = _refusals(_props(), _on_servers("1001", Unknown(), Unknown()))
    assert "exist at Hetzner but are missing from the stack's state: demo-cp-2. " in refusal


def test_servers_that_are_about_to_be_replaced_are_not_taken_for_lost_ones(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The engine requests a diff for each server before it deletes any."""
    talos.answer(_running_cluster([1, 2, 3]))
    _set_hetzner_servers(monkeypatch, SERVER_IDS)
    this_run().shared(Activity, "demo").replaced_control_planes = {"demo-cp-2", "demo-cp-3"}
    assert _refusals(_props(), _on_servers("1001", Unknown(), Unknown())) == []


def test_a_state_without_server_ids_reports_no_lost_servers(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch
) -> None:
    talos.answer(_running_cluster([1, 2, 3]))
    _set_hetzner_servers(monkeypatch, SERVER_IDS)
    monkeypatch.setattr(BootstrapProps, "has_leftovers", lambda *_: True)
    assert _refusals(_on_servers("", "", ""), _on_servers("1001", "1002", "1003")) == []


def test_a_refresh_accepts_a_newer_server_without_a_public_ip(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch
) -> None:
    talos.answer({"10.0.0.12 version": "v1.13.9"})
    monkeypatch.setattr(BootstrapProps, "list_servers", lambda *_: {"demo-cp-1": _server("9", "")})
    assert DictLifeCycle(BootstrapLifeCycle()).read("demo", _props()).outs == _props()


@pytest.mark.parametrize("restoring", [{}, {"restore_from": "./etcd.db"}])
@pytest.mark.usefixtures("talos")
def test_the_error_for_servers_missing_from_the_state_advises_oxide_recover(
    monkeypatch: pytest.MonkeyPatch, restoring: dict[str, str]
) -> None:
    _set_hetzner_servers(monkeypatch, SERVER_IDS)
    (refusal,) = _refusals(_props(), _on_servers(Unknown(), Unknown(), Unknown(), **restoring))

    assert "missing from the stack's state: demo-cp-1, demo-cp-2, demo-cp-3. " in refusal
    assert "`oxide recover`" in refusal
    assert "destroy" not in refusal


@pytest.mark.parametrize(
    ("wanted", "actual_address", "refusal", "warning"),
    [
        (Unknown(), "198.51.100.9", "has 198.51.100.9 at Hetzner instead of 192.0.2.2", ""),
        (Unknown(), "", "has no public address at Hetzner instead of 192.0.2.2", ""),
        # A run without a preview has already created the billed IP.
        ("203.0.113.5", "198.51.100.9", "would create an unused, billed primary IP", ""),
        # A value that is already in the state is never rejected.
        ("192.0.2.2", "198.51.100.9", "", "`oxide recover` imports that IP address"),
        ("198.51.100.9", "198.51.100.9", "", ""),
        (Unknown(), "192.0.2.2", "", ""),
    ],
)
def test_no_primary_ip_is_created_for_a_control_plane_whose_ip_has_changed(
    monkeypatch: pytest.MonkeyPatch, wanted: object, actual_address: str, refusal: str, warning: str
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(bootstrap_refusals, "log_warning", lambda _urn, text: warnings.append(text))
    servers = {f"demo-cp-{i}": _server(id_, f"192.0.2.{i}") for i, id_ in SERVER_IDS.items()}
    servers["demo-cp-2"] = _server("1002", actual_address)
    monkeypatch.setattr(BootstrapProps, "list_servers", lambda *_: servers)
    olds = news = _on_servers(*SERVER_IDS.values())
    first, second, third = news["control_planes"]
    news = {**news, "control_planes": [first, {**second, "public_address": wanted}, third]}

    refusals = _refusals(olds, news)
    assert [refusal in text for text in refusals] == [True] * bool(refusal)
    assert [warning in text for text in warnings] == [True] * bool(warning)


FOREIGN = [{}, {1: "8", 2: "9", 3: "10"}]
"""The contents of a different project: nothing, or another cluster with the same name."""


@pytest.mark.parametrize("server_ids", FOREIGN)
@pytest.mark.parametrize("ids", [("1001", "1002", "1003"), (Unknown(), Unknown(), Unknown())])
def test_a_reachable_cluster_missing_at_hetzner_is_reported_as_a_wrong_token(
    talos: FakeTalos,
    monkeypatch: pytest.MonkeyPatch,
    ids: tuple[object, ...],
    server_ids: dict[int, str],
) -> None:
    talos.answer({"10.0.0.12 version": "v1.13.9"})
    others = {f"demo-cp-{i}": _server(id_, f"198.51.100.{i}") for i, id_ in server_ids.items()}
    monkeypatch.setattr(BootstrapProps, "list_servers", lambda *_: others)
    (refusal,) = _refusals(_props(), _on_servers(*ids))

    assert "demo-cp-2 answers, so the token belongs to another project" in refusal
    assert "hcloud:token" in refusal
    # The refresh must fail in its preview, before it empties the state.
    with pytest.raises(OxideError, match="the token belongs to another project"):
        DictLifeCycle(BootstrapLifeCycle()).read("demo", _props())


@pytest.mark.parametrize("ids", [("1001", "1002", "1003"), (Unknown(), Unknown(), Unknown())])
def test_the_error_for_an_empty_project_suggests_a_wrong_token(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch, ids: tuple[object, ...]
) -> None:
    talos.answer({})
    _set_hetzner_servers(monkeypatch, {})
    lookups: list[object] = []
    monkeypatch.setattr(
        BootstrapProps,
        "has_leftovers",
        lambda props: lookups.append(
            (props.cluster_name, {node.public_address for node in props.control_planes})
        ),
    )
    (refusal,) = _refusals(_props(), _on_servers(*ids))

    assert lookups == [("demo", {"192.0.2.1", "192.0.2.2", "192.0.2.3"})]
    assert "wrong project, use the token of the cluster's" in refusal
    assert "destroy" not in refusal
    # A restore after a total loss is allowed in any project.
    assert _refusals(_props(), _on_servers(*ids, restore_from="./etcd.db")) == []


def test_servers_are_not_reported_as_lost_while_hetzner_is_unreachable(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch, messages: list[str]
) -> None:
    _set_hetzner_servers(monkeypatch, None)
    assert _refusals(_props(), _on_servers("1001", "1002", "1003")) == []
    (refusal,) = _refusals(_props(), _on_servers(Unknown(), Unknown(), Unknown()))
    assert "Hetzner cannot be reached to check whether they still exist" in refusal
    assert DictLifeCycle(BootstrapLifeCycle()).read("demo", _props()).outs == _props()
    assert messages == []


def test_a_refresh_reports_a_lost_quorum(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch, messages: list[str]
) -> None:
    talos.answer(_running_cluster([1, 2, 3], 2, 3))
    _set_hetzner_servers(monkeypatch, {1: "7"})
    DictLifeCycle(BootstrapLifeCycle()).read("demo", _props())
    assert "the servers of demo-cp-2, demo-cp-3 are gone" in messages[0]

    _set_hetzner_servers(monkeypatch, {1: "7", 2: "7"})
    DictLifeCycle(BootstrapLifeCycle()).read("demo", _props())
    assert len(messages) == 1


def test_a_new_cluster_needs_no_snapshot() -> None:
    assert _refusals({}, _props()) == []


def test_a_refresh_does_not_announce_the_last_restore_again(messages):
    assert not DictLifeCycle(BootstrapLifeCycle()).diff("demo", _restoring(), _restoring()).changes
    assert messages == []


def test_restore_from_causes_a_bootstrap_diff_but_new_servers_do_not(messages: list[str]) -> None:
    this_run().is_update = True
    provider = DictLifeCycle(BootstrapLifeCycle())
    assert provider.diff("demo", _props(), _on_servers("1", "2", "3")).changes is False
    assert messages == []
    assert provider.diff("demo", _restoring(), _restoring()).changes is True
    assert "will be restored from ./etcd.db" in messages[0]


def _replacement_probe(*replaced: int) -> dict[str, Any]:
    """The inputs with which the engine probes the effect of deleting these servers."""
    names = [node["name"] for node in _props()["control_planes"]]
    servers = {
        f"server_of_{name}": UNKNOWN if index in replaced else str(index)
        for index, name in enumerate(names, start=1)
    }
    addresses = {
        f"way_to_{node['name']}": {
            "private_address": node["private_address"],
            "public_address": node["public_address"],
        }
        for node in _props()["control_planes"]
    }
    return {**_props(), **servers, **addresses, "control_planes": UNKNOWN}


_MEMBERS = "NODE        ID    HOSTNAME    PEER URLS                CLIENT URLS              LEARNER"


def _members(*indices: int, learner: int = 0) -> str:
    rows = (
        f"10.0.0.11   1{i}    demo-cp-{i}   https://10.0.0.1{i}:2380   https://10.0.0.1{i}:2379   "
        f"{str(i == learner).lower()}"
        for i in indices
    )
    return "\n".join([_MEMBERS, *rows])


def _running_cluster(members: list[int], *unreachable: int) -> dict[str, str]:
    """Responses of a running cluster with these etcd members, some of which are unreachable."""
    answers = _answers({i: None if i in unreachable else i in members for i in EMPTY})
    listed = {key: _members(*members) for key in answers if key.endswith("etcd members")}
    no_etcd = {
        f"10.0.0.1{i} etcd {subcommand}": "error: rpc error: code = Unknown desc = no etcd"
        for i in EMPTY
        if i not in members
        for subcommand in ("members", "status")
    }
    return {**answers, **listed, **no_etcd}


@pytest.fixture
def healthy_cluster(monkeypatch: pytest.MonkeyPatch, talos: FakeTalos) -> None:
    """A healthy cluster, and a run that has replaced nothing yet."""
    monkeypatch.setattr(bootstrap_refusals, "QUORUM_TIMEOUT", 0)
    _set_hetzner_servers(monkeypatch, SERVER_IDS)
    talos.answer(_running_cluster([1, 2, 3]))


@pytest.mark.usefixtures("healthy_cluster")
@pytest.mark.parametrize(
    ("members", "unreachable"),
    [([1, 2, 3], [2]), ([1, 2, 3], []), ([1], [2, 3]), ([1, 3], [2]), ([1], [])],
    ids=["broken", "well", "never-joined", "removed", "new"],
)
def test_a_control_plane_can_be_replaced_if_etcd_keeps_quorum(
    talos: FakeTalos, members: list[int], unreachable: list[int]
) -> None:
    talos.answer(_running_cluster(members, *unreachable))

    assert not DictLifeCycle(BootstrapLifeCycle()).diff("demo", {}, _replacement_probe(2)).changes


@pytest.mark.usefixtures("healthy_cluster")
@pytest.mark.parametrize(
    ("members", "unreachable"),
    [([1, 2, 3], [3]), ([1, 2, 3], [1, 2]), ([1, 2], []), ([2], [])],
    ids=["another-is-down", "the-quorum-is-lost", "it-is-half-of-etcd", "it-is-all-of-etcd"],
)
def test_a_control_plane_is_not_replaced_if_etcd_would_lose_quorum(
    talos: FakeTalos, members: list[int], unreachable: list[int]
) -> None:
    talos.answer(_running_cluster(members, *unreachable))

    with pytest.raises(OxideError, match=r"demo-cp-2 cannot be replaced.*was not touched"):
        DictLifeCycle(BootstrapLifeCycle()).diff("demo", {}, _replacement_probe(2))


@pytest.mark.usefixtures("healthy_cluster")
def test_a_learner_that_never_got_a_vote_may_be_replaced(talos: FakeTalos) -> None:
    talos.answer(
        {**_running_cluster([1, 2], 2), "10.0.0.11 etcd members": _members(1, 2, learner=2)}
    )

    assert not DictLifeCycle(BootstrapLifeCycle()).diff("demo", {}, _replacement_probe(2)).changes


@pytest.mark.usefixtures("healthy_cluster")
def test_an_already_deleted_server_skips_the_quorum_check(
    talos: FakeTalos, monkeypatch: pytest.MonkeyPatch
) -> None:
    """
    The engine probes it again until its successor exists, regardless of the other servers' state.
    """
    talos.answer(_running_cluster([1, 2, 3], 1, 2, 3))
    _set_hetzner_servers(monkeypatch, {1: "1001", 3: "1003"})
    assert not DictLifeCycle(BootstrapLifeCycle()).diff("demo", {}, _replacement_probe(2)).changes

    _set_hetzner_servers(monkeypatch, None)
    with pytest.raises(OxideError, match="cannot be replaced"):
        DictLifeCycle(BootstrapLifeCycle()).diff("demo", {}, _replacement_probe(2))


@pytest.mark.usefixtures("healthy_cluster")
def test_a_new_control_plane_does_not_count_toward_quorum_in_a_replacement(
    talos: FakeTalos,
) -> None:
    talos.answer(_running_cluster([1, 2]))
    news = _replacement_probe(1)
    news["way_to_demo-cp-3"] = {"private_address": "10.0.0.13", "public_address": UNKNOWN}

    with pytest.raises(OxideError, match=r"it needs 2 of its 2 members .* would have only 1"):
        DictLifeCycle(BootstrapLifeCycle()).diff("demo", {}, news)


@pytest.mark.usefixtures("healthy_cluster")
def test_a_second_control_plane_is_not_replaced_in_the_same_run() -> None:
    """The outputs date from the creation, when the cluster may have had one control plane."""
    olds = {**_props(), "control_planes": _props()["control_planes"][:1]}
    provider = DictLifeCycle(BootstrapLifeCycle())
    assert not provider.diff("demo", olds, _replacement_probe(1)).changes
    # The engine probes once for each resource that is replaced with the same server.
    assert not provider.diff("demo", olds, _replacement_probe(1)).changes

    with pytest.raises(OxideError, match=r"-cp-1, \S+-cp-3 would be replaced in one run"):
        provider.diff("demo", olds, _replacement_probe(3))


@pytest.mark.usefixtures("healthy_cluster")
def test_the_only_control_plane_is_not_replaced_at_all() -> None:
    name = _props()["control_planes"][0]["name"]
    news = {**_props(), f"server_of_{name}": UNKNOWN, "control_planes": UNKNOWN}

    with pytest.raises(OxideError, match="'All control planes are lost'"):
        DictLifeCycle(BootstrapLifeCycle()).diff("demo", _props(), news)


@pytest.mark.usefixtures("healthy_cluster")
def test_servers_that_are_recreated_because_they_were_lost_are_no_replacement() -> None:
    """In the preview their ids are unknown, too, but the engine deletes nothing."""
    news = {**_props(), **_replacement_probe(2, 3)}
    news["control_planes"] = [{**node, "server_id": UNKNOWN} for node in _props()["control_planes"]]
    assert not DictLifeCycle(BootstrapLifeCycle()).diff("demo", _props(), news).changes


@pytest.mark.usefixtures("healthy_cluster")
def test_a_changed_address_is_not_treated_as_a_server_replacement() -> None:
    assert (
        not DictLifeCycle(BootstrapLifeCycle()).diff("demo", _props(), _replacement_probe()).changes
    )


def test_the_kubeconfig_is_renewed_through_a_control_plane_whose_server_runs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    nodes = [
        {"name": f"demo-cp-{i}", "private_address": "", "public_address": "", "server_id": id_}
        for i, id_ in SERVER_IDS.items()
    ]
    wanted = load(BootstrapProps, {"cluster_name": "demo", "control_planes": nodes})
    life_cycle = BootstrapLifeCycle()
    recorded = wanted
    contacts = []
    for server_ids in (SERVER_IDS, None, {2: "1002", 3: "1003"}, SERVER_IDS):
        _set_hetzner_servers(monkeypatch, server_ids)
        checked = life_cycle.with_defaults(recorded, wanted)
        contacts.append((checked.contact, life_cycle.diff(recorded, checked)))
        recorded = checked

    assert contacts == [(None, False), (None, False), ("demo-cp-2", True), ("demo-cp-2", False)]
