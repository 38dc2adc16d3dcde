"""What `oxide diagnose` says where nothing answers, and of backups."""

import json
from functools import partial
from types import SimpleNamespace
from typing import Any, ClassVar
from unittest import mock

import pytest
from hcloud import APIException

from oxide_components.commands import diagnose, findings
from oxide_components.commands.diagnose import Finding
from oxide_components.commands.findings import backup_findings, control_planes_of
from oxide_components.commands.stack import PulumiCli
from oxide_components.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.hetzner.lost_objects import SERVER, View
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.settings.account import Account
from oxide_components.talos.talosctl import TalosError


class _Pulumi(PulumiCli):
    def __init__(self) -> None:
        """Find no command."""
        self.cluster = None

    nodes: ClassVar[list[dict[str, str]]] = []

    def read(self, *_: str) -> str:
        outputs = {"nodes": self.nodes, "kubeconfig": "x", "talosconfig": "x"}
        return json.dumps({**outputs, "adminCidrs": ["203.0.113.7/32"]})


class _SilentApi(KubernetesApi):
    servers = ("https://192.0.2.1:6443",)

    def __init__(self, *_: object, **__: object) -> None:
        """Take whatever credentials."""

    def not_ready_reason(self, server: str) -> str | None:
        return None if "balancer" in server else "timed out"

    def items(self, path: str) -> list[dict[str, Any]]:
        ready = {"conditions": [{"type": "Ready", "status": "True"}]}
        node = {"metadata": {"name": "demo-cp-1"}, "spec": {}, "status": ready}
        return [node] if path.endswith("/nodes") else []


@pytest.mark.parametrize("balancer", [(), ("https://balancer:6443",)])
def test_an_address_that_the_firewall_does_not_admit_is_the_only_finding(
    monkeypatch: pytest.MonkeyPatch, balancer: tuple[str, ...]
) -> None:
    """The cluster may be well: little or nothing of it can be seen from there."""
    hetzner = SimpleNamespace(servers=SimpleNamespace(get_all=list))
    monkeypatch.setattr(_SilentApi, "servers", (*_SilentApi.servers, *balancer))
    if balancer:
        monkeypatch.setattr(_Pulumi, "nodes", CONTROL_PLANES[:1])
        monkeypatch.setattr(diagnose, "_at_hetzner", lambda *_: [])
    monkeypatch.setattr(diagnose.hetzner_api, "client", lambda _: hetzner)
    monkeypatch.setattr(diagnose, "KubernetesApi", _SilentApi)
    monkeypatch.setattr(diagnose, "stranger_address", lambda _: "198.51.100.9")

    assert diagnose.findings(_Pulumi()) == [
        Finding(
            "firewall",
            "does not admit your address 198.51.100.9, but 203.0.113.7/32",
            """run `pulumi config set adminCidrs '["203.0.113.7/32", "198.51.100.9/32"]'`, then `pulumi up --target '**Firewall**'`""",
        )
    ]


@pytest.mark.parametrize(
    ("there", "subjects"),
    [({"cp-1", "cp-2"}, ["cp-3", "worker-1"]), ({"cp-2"}, ["etcd", "worker-1"])],
)
def test_control_planes_are_made_anew_only_while_etcd_can_do_without_them(
    there: set[str], subjects: list[str]
) -> None:
    running = SimpleNamespace(status="on", STATUS_OFF="off", STATUS_RUNNING="on")
    servers = dict.fromkeys(there, running)
    nodes = [{"name": f"cp-{number}", "role": ROLE_CONTROL_PLANE} for number in (1, 2, 3)]
    found = list(diagnose._servers(servers, [*nodes, {"name": "worker-1", "role": "worker"}]))

    assert [one.subject for one in found] == subjects
    assert ("--refresh" in found[0].next_step) == (subjects[0] == "cp-3")


@pytest.mark.parametrize(
    ("role", "step"),
    [(ROLE_CONTROL_PLANE, "run `oxide recover`"), ("worker", "run `pulumi up --refresh`")],
)
def test_a_different_public_address_is_named(role: str, step: str) -> None:
    public = SimpleNamespace(ipv4=SimpleNamespace(ip="198.51.100.9"))
    server = SimpleNamespace(status="on", STATUS_OFF="off", STATUS_RUNNING="on", public_net=public)
    node = {"name": "demo-1", "role": role, "publicAddress": "192.0.2.1"}

    (found,) = diagnose._servers({"demo-1": server}, [node])
    assert found == Finding("demo-1", "has 198.51.100.9 at Hetzner in place of 192.0.2.1", step)
    assert not [*diagnose._servers({"demo-1": server}, [{**node, "publicAddress": "198.51.100.9"}])]


class _Backups:
    """A cluster with jobs of backups, and the pod of the last one."""

    def __init__(self, *statuses: dict[str, Any], message: str = "", suspend: bool = False) -> None:
        jobs = [
            {"metadata": {"name": f"job-{n}", "creationTimestamp": f"2026-11-2{n}"}, "status": one}
            for n, one in enumerate(statuses)
        ]
        owner = {"ownerReferences": [{"name": f"job-{len(statuses) - 1}"}]}
        state = {"terminated": {"exitCode": 1, "message": message}}
        self.found = {
            "cronjobs": [{"spec": {"suspend": suspend}, "status": {"lastSuccessfulTime": "2026"}}],
            "jobs": jobs,
            "pods": [{"metadata": owner, "status": {"containerStatuses": [{"state": state}]}}],
        }

    def items(self, path: str) -> list[dict[str, Any]]:
        return self.found[path.partition("?")[0].rpartition("/")[2]]


@pytest.mark.parametrize(
    ("cluster", "reason"),
    [
        (_Backups(), None),
        (_Backups({"failed": 2}, {"succeeded": 1, "failed": 1}), None),
        (_Backups({"failed": 2}, {"active": 1}), None),
        (_Backups({"succeeded": 1}, {"failed": 1}, message="uploads\nno bucket\n"), "no bucket"),
        (_Backups({"conditions": [{"message": "was too long active"}]}), "was too long active"),
        (_Backups({"failed": 1}), "no reason is known"),
        (_Backups({"succeeded": 1}, suspend=True), "suspended"),
    ],
)
def test_backups_that_are_not_made_are_told(cluster: Any, reason: str | None) -> None:
    found = [one.problem for one in backup_findings(cluster)]

    assert [f"{reason}; last good one: 2026" in problem for problem in found] == [True][
        : bool(reason)
    ]


def test_a_pod_of_backups_that_has_no_owner_is_passed_over() -> None:
    """`kubectl delete job --cascade=orphan` leaves one."""
    cluster: Any = _Backups({"failed": 1}, message="no bucket")
    cluster.found["pods"].append({"metadata": {}, "status": {}})

    (found,) = backup_findings(cluster)
    assert "failed: no bucket" in found.problem


def _server(id_: int, name: str, pool: str) -> SimpleNamespace:
    labels = {"cluster": "demo", "pool": pool}
    return SimpleNamespace(
        id=id_, name=name, labels=labels, status="on", STATUS_OFF="off", STATUS_RUNNING="on"
    )


class _Images:
    def get_by_id(self, id_: int) -> SimpleNamespace:
        if id_ == 404:
            raise APIException(code="not_found", message="not found", details=None)
        return SimpleNamespace(status="available" if id_ == 1 else "creating")


def _hetzner(*servers: SimpleNamespace) -> Any:
    def listing(*found: SimpleNamespace) -> SimpleNamespace:
        return SimpleNamespace(get_all=lambda **_: found)

    kinds = ("networks", "firewalls", "placement_groups", "primary_ips", "load_balancers")
    empty = {kind: listing() for kind in kinds}
    return SimpleNamespace(servers=listing(*servers), images=_Images(), **empty)


RECORDED = {"type": SERVER, "id": "7", "inputs": {"labels": {"cluster": "demo"}}}
NODES = [{"name": "demo-cp-1", "role": ROLE_CONTROL_PLANE, "pool": "cp"}]


def _found(*servers: SimpleNamespace, images: dict[str, str]) -> dict[str, str]:
    """Problem by subject."""
    hetzner = _hetzner(*servers)
    view = View([RECORDED], hetzner)
    with mock.patch.object(diagnose.hetzner_api, "client", return_value=hetzner):
        found = list(diagnose._at_hetzner(Account(), view, NODES, {"images": images}))
    return {one.subject: one.problem for one in found}


def test_another_projects_token_is_the_only_finding() -> None:
    """The same name in another project proves nothing."""
    found = _found(_server(8, "demo-cp-1", "cp"), images={"x86": "404"})

    assert found == {"Hetzner": "hcloud:token is of a project that has nothing of this cluster"}


def test_a_server_that_the_state_does_not_know_is_named() -> None:
    """Pools of other programs are in theirs."""
    servers = [_server(7, "demo-cp-1", "cp"), _server(8, "demo-cp-2", "cp"), _server(9, "x", "x")]

    assert list(_found(*servers, images={})) == ["demo-cp-2"]


def test_a_boot_image_that_is_gone_or_unfinished_is_named() -> None:
    found = _found(_server(7, "demo-cp-1", "cp"), images={"x86": "404", "arm": "2"})

    assert "404 is gone" in found["Talos image for x86"]
    assert "2 is creating" in found["Talos image for arm"]
    assert not _found(_server(7, "demo-cp-1", "cp"), images={"x86": "1"})


def test_a_node_object_that_somebody_deleted_comes_back_with_its_kubelet() -> None:
    api: Any = SimpleNamespace(list_nodes=list)
    nodes = [{"name": "demo-worker-1", "privateAddress": "10.0.1.2"}]
    (found,) = diagnose._nodes(api, nodes, lambda _: [])

    assert "`talosctl -n 10.0.1.2 service kubelet restart`" in found.next_step


def _balancer(*, public: bool) -> SimpleNamespace:
    addresses = {f"ipv{version}": SimpleNamespace(ip=f"{version}") for version in (4, 6)}
    return SimpleNamespace(
        id=5,
        name="front",
        public_net=SimpleNamespace(enabled=public, **addresses),
        private_net=[SimpleNamespace(ip="10.0.0.10")],
    )


@pytest.mark.parametrize(
    ("address", "is_public", "subject"),
    [
        ("192.0.2.2", True, "demo-cp-2"),
        ("4", True, "load balancer front"),
        ("10.0.0.10", True, "load balancer front"),
        # This machine need not be in the network.
        ("10.0.0.10", False, None),
        ("api.example.com", False, "api.example.com"),
    ],
)
def test_one_silent_address_of_the_api_is_named(
    address: str, subject: str | None, *, is_public: bool
) -> None:
    hetzner: Any = SimpleNamespace(
        load_balancers=SimpleNamespace(get_all=lambda: [_balancer(public=is_public)])
    )
    silent = {"https://192.0.2.1:6443": None, f"https://{address}:6443": "refused"}
    found = list(diagnose._addresses(hetzner, silent, CONTROL_PLANES))

    assert [one.subject for one in found] == [subject] * bool(subject)
    assert all(f"does not answer at {address}: refused" in one.problem for one in found)


CONTROL_PLANES = [
    {
        "name": f"demo-cp-{index}",
        "role": ROLE_CONTROL_PLANE,
        "privateAddress": f"10.0.0.1{index}",
        "publicAddress": f"192.0.2.{index}",
    }
    for index in (1, 2, 3)
]

GIVEN_UP = """NODE     10.0.0.12
ID       {service}
STATE    Failed
HEALTH   ?
EVENTS   [Failed]: Failed to run pre stage: no image (2m0s ago)
"""


class _Talosctl:
    """Talos of three control planes, of which one does not answer for its etcd."""

    services = ""
    """What it says of its services."""

    def __init__(self, _talosconfig: str) -> None:
        """Need no credentials."""

    def __enter__(self) -> "_Talosctl":
        return self

    def __exit__(self, *_: object) -> None:
        """Leave nothing."""

    def run(self, *command: str, node: str, endpoint: str, **__: float) -> str:
        if node == "10.0.0.12" and command[0] == "service" and self.services:
            return self.services.format(service=command[1])
        if node == "10.0.0.12":
            raise TalosError(f"{endpoint} is silent")
        return f"NODE        MEMBER   LEADER   LEARNER   ERRORS\n{node}   a1       a1       false\n"


def test_a_control_plane_whose_etcd_is_silent_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(findings, "Talosctl", _Talosctl)

    (found,) = findings.etcd_findings("", control_planes_of(CONTROL_PLANES))
    assert (found.subject, found.problem) == ("demo-cp-2", "etcd: 192.0.2.2 is silent")
    assert "talosctl -n 10.0.0.12 service etcd" in found.next_step


def test_services_that_talos_has_given_up_are_named_with_what_revives_them(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """No registry had their image for two minutes."""
    monkeypatch.setattr(findings, "Talosctl", _Talosctl)
    monkeypatch.setattr(_Talosctl, "services", GIVEN_UP)
    ways = control_planes_of(CONTROL_PLANES)

    (etcd,) = findings.etcd_findings("", ways)
    assert etcd.problem == "Talos has given its etcd up: Failed to run pre stage: no image"
    assert "`talosctl -n 10.0.0.12 reboot`" in etcd.next_step

    kubelets = partial(findings.kubelet_findings, "", ways)
    api: Any = SimpleNamespace(list_nodes=list)
    found = {one.subject: one.next_step for one in diagnose._nodes(api, CONTROL_PLANES, kubelets)}
    assert found.keys() == {one["name"] for one in CONTROL_PLANES}
    assert found["demo-cp-2"] == "run `talosctl -n 10.0.0.12 service kubelet start`"


@pytest.mark.parametrize(
    ("stack", "printed"),
    [
        (None, "run `oxide recover`, then `pulumi up --refresh`"),
        ("prod", "run `oxide recover --stack prod`, then `pulumi up --stack prod --refresh`"),
    ],
)
def test_pasted_advice_acts_on_the_stack_that_was_looked_at(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    stack: str | None,
    printed: str,
) -> None:
    found = [Finding("demo-cp-1", "is lost", "run `oxide recover`, then `pulumi up --refresh`")]
    monkeypatch.setattr(diagnose, "findings", lambda _: found)

    assert diagnose.diagnose(SimpleNamespace(stack=stack), as_json=False) == 1
    assert capsys.readouterr().out.endswith(f"-> {printed}\n")
