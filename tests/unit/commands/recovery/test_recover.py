"""Which objects the recovery command imports, drops from the state, and leaves alone."""

import json
import re
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest
from hcloud import APIException
from pulumi.runtime.rpc import UNKNOWN

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.api import KINDS, PRIMARY_IP, SERVER
from oxide_components.clients.pulumi_errors import PulumiError
from oxide_components.cluster.state.edits import taken_over, with_lost
from oxide_components.cluster.state.lost_resources import View
from oxide_components.cluster.state.pending_creates import (
    PARTS,
    SAFE_TO_RECREATE,
    existing_ids,
)
from oxide_components.cluster.state.resource import RecordedResource
from oxide_components.cluster.state.state import State
from oxide_components.commands.recovery import recover
from oxide_components.commands.recovery.recover import (
    unrecorded_warnings,
    wait_for_api,
)
from oxide_components.commands.state.stack import accounts_of
from oxide_components.common.facts import naming
from oxide_components.common.facts.naming import LABEL_UID
from oxide_components.errors import OxideError
from tests.support import ROOT
from tests.support.states import creation, shown, state_of


class _Listing:
    """Objects given as ID, name, and cluster name, optionally followed by the cluster's uid."""

    def __init__(self, *objects: tuple[int, str, str]) -> None:
        self._objects = objects

    def get_all(self, label_selector: str | None = None) -> list[Any]:
        # No object is an image.
        wanted = {term for term in (label_selector or "").split(",") if term and term[0] != "!"}
        return [
            SimpleNamespace(
                id=id_,
                name=name,
                labels=labels,
                private_net=[],
                placement_group=None,
                public_net=SimpleNamespace(primary_ipv4=None, firewalls=[]),
            )
            for id_, name, owner in self._objects
            for labels in [dict(zip(("cluster", LABEL_UID), owner.split(), strict=False))]
            if wanted <= {f"{key}={value}" for key, value in labels.items()}
        ]

    def get_by_id(self, id_: int) -> Any:
        if id_ == 404:
            raise APIException(code="not_found", message="not found", details=None)
        return SimpleNamespace(
            id=id_,
            subnets=[SimpleNamespace(ip_range="10.0.0.0/24")],
            routes=[SimpleNamespace(destination="0.0.0.0/0", gateway="10.0.2.2")],
        )


class _Balancer(SimpleNamespace):
    """Hetzner's load balancer 9 in network 5, with server 7 behind port 6443."""

    def __init__(self, *, public: bool) -> None:
        super().__init__(
            id=9,
            private_net=[SimpleNamespace(network=SimpleNamespace(id=5))],
            public_net=SimpleNamespace(enabled=public),
            services=[SimpleNamespace(listen_port=6443)],
            targets=[SimpleNamespace(server=SimpleNamespace(id=7)), SimpleNamespace(server=None)],
        )

    def disable_public_interface(self) -> Any:
        return SimpleNamespace(
            wait_until_finished=lambda: setattr(self.public_net, "enabled", False)
        )


def _client(*servers: tuple[int, str, str]) -> Any:
    empty = _Listing()
    return SimpleNamespace(
        servers=_Listing(*servers),
        networks=empty,
        firewalls=empty,
        placement_groups=empty,
        primary_ips=empty,
        load_balancers=empty,
    )


def _pending(name: str, type_token: str = SERVER, **inputs: Any) -> RecordedResource:
    return creation(
        urn=f"urn:pulumi:s::p::{type_token}::{name}",
        type=type_token,
        inputs={"name": name, "labels": {"cluster": "demo"}, **inputs},
    )


def _existing_id(pending: RecordedResource, client: Any) -> str | None:
    return existing_ids([pending], client).get(pending.urn)


def test_only_creations_are_pending_creates() -> None:
    operation = {"resource": {"urn": "u", "type": SERVER, "inputs": {"name": "n"}}}
    deployment = {
        "deployment": {
            "pending_operations": [
                {**operation, "type": "creating"},
                {**operation, "type": "updating"},
                {**operation, "type": "deleting"},
            ]
        }
    }

    assert [resource.urn for resource in State.of_export(deployment).pending_creates] == ["u"]


def test_a_stack_without_pending_operations_has_no_pending_creates() -> None:
    assert state_of(pending_operations=None).pending_creates == []


def test_an_object_with_this_name_and_label_is_adopted() -> None:
    assert _existing_id(_pending("demo-cp-1"), _client((7, "demo-cp-1", "demo"))) == "7"


@pytest.mark.parametrize("server", [(7, "demo-cp-1", "other"), (7, "demo-cp-2", "demo")])
def test_another_clusters_object_is_never_adopted(server: tuple[int, str, str]) -> None:
    assert _existing_id(_pending("demo-cp-1"), _client(server)) is None


@pytest.mark.parametrize(("uid", "expected"), [("ours", "7"), ("theirs", None)])
def test_an_object_is_adopted_only_if_the_cluster_uid_matches(
    uid: str, expected: str | None
) -> None:
    pending = _pending("demo-cp-1", labels={"cluster": "demo", LABEL_UID: "ours"})

    assert _existing_id(pending, _client((7, "demo-cp-1", f"demo {uid}"))) == expected


def test_an_object_without_our_label_in_the_plan_is_never_adopted() -> None:
    pending = creation(urn="u", type=SERVER, inputs={"name": "demo-cp-1"})

    assert _existing_id(pending, _client((7, "demo-cp-1", "demo"))) is None


@pytest.mark.parametrize(
    ("ip_range", "expected"), [("10.0.0.0/24", "5-10.0.0.0/24"), ("10.0.1.0/24", None)]
)
def test_a_subnet_is_found_by_its_network_and_range(ip_range: str, expected: str | None) -> None:
    pending = _pending(
        "x", "hcloud:index/networkSubnet:NetworkSubnet", networkId=5, ipRange=ip_range
    )

    assert _existing_id(pending, _client()) == expected


@pytest.mark.parametrize(
    ("kind", "inputs", "expected"),
    [
        ("networkRoute:NetworkRoute", {"networkId": 5, "gateway": "10.0.2.2"}, "5-0.0.0.0/0"),
        ("networkRoute:NetworkRoute", {"networkId": 5, "gateway": "10.0.2.3"}, None),
        ("networkRoute:NetworkRoute", {"networkId": 404, "gateway": "10.0.2.2"}, None),
        ("loadBalancerNetwork:LoadBalancerNetwork", {"subnetId": "5-10.0.0.0/24"}, "9-5"),
        ("loadBalancerNetwork:LoadBalancerNetwork", {"subnetId": "6-10.0.0.0/24"}, None),
        ("loadBalancerService:LoadBalancerService", {"listenPort": 6443}, "9__6443"),
        ("loadBalancerService:LoadBalancerService", {"listenPort": 443}, None),
        ("loadBalancerTarget:LoadBalancerTarget", {"serverId": 7}, "lb-srv-tgt-7-9"),
        ("loadBalancerTarget:LoadBalancerTarget", {"serverId": 8}, None),
    ],
)
def test_routes_and_load_balancer_parts_are_found_in_their_parent(
    kind: str, inputs: dict[str, Any], expected: str | None
) -> None:
    pending = creation(
        urn="u",
        type=f"hcloud:index/{kind}",
        inputs={"destination": "0.0.0.0/0", "loadBalancerId": "9", **inputs},
    )
    client = _client()
    client.load_balancers = SimpleNamespace(get_by_id=lambda _id: _Balancer(public=True))

    assert _existing_id(pending, client) == expected


def test_a_private_load_balancer_loses_its_public_interface_before_adoption() -> None:
    balancer = _Balancer(public=True)
    client = _client()
    client.load_balancers = SimpleNamespace(get_by_id=lambda _id: balancer)
    pending = creation(
        urn="u",
        type="hcloud:index/loadBalancerNetwork:LoadBalancerNetwork",
        inputs={"loadBalancerId": 9, "subnetId": "5-10.0.0.0/24", "enablePublicInterface": False},
    )

    assert _existing_id(pending, client) == "9-5"
    assert not balancer.public_net.enabled


def test_recover_covers_every_hetzner_type_that_oxide_creates() -> None:
    golden = "".join(file.read_text() for file in ROOT.glob("tests/golden/urns-*.txt"))
    declared = set(re.findall(r"hcloud:index/\w+:\w+", golden))
    sources = "".join(file.read_text() for file in ROOT.glob("oxide_components/**/*.py"))
    kinds_in_source = {
        kind
        for kind in re.findall(r"\bhcloud\.([A-Z]\w+)(?:\(|,\s+(?:name|\*\*|\w+=))", sources)
        if kind[-4:] != "Args"
    }

    # The golden files' stacks contain every type.
    assert {kind.split(":")[-1] for kind in declared} == kinds_in_source
    assert declared == {*KINDS, *PARTS, *SAFE_TO_RECREATE}


def test_a_pending_create_outside_hetzner_is_not_adopted() -> None:
    assert _existing_id(_pending("x", "kubernetes:core/v1:Secret"), _client()) is None


def test_a_labelled_server_outside_the_state_gets_a_warning() -> None:
    resources = [
        {"type": SERVER, "id": "7", "inputs": {"labels": {"cluster": "demo"}}},
        {"type": "pulumi:pulumi:Stack"},
    ]
    client = _client((7, "demo-cp-1", "demo"), (8, "demo-cp-2", "demo"), (9, "x", "other"))

    (line,) = unrecorded_warnings(View(state_of(*resources), client))

    assert "demo-cp-2" in line
    assert "hcloud server delete 8" in line


def test_existing_objects_are_adopted_and_other_creates_stay_pending() -> None:
    def operation(urn: str) -> dict[str, Any]:
        inputs = {"name": urn, "userData": {"ciphertext": "x"}, "networks": [{"ip": "10.0.0.11"}]}
        return {"type": "creating", "resource": {"urn": urn, "type": SERVER, "inputs": inputs}}

    deployment = {
        "version": 3,
        "deployment": {
            "resources": [{"urn": "old"}],
            "pending_operations": [operation("made"), operation("not-made")],
        },
    }

    state = taken_over(State.of_export(deployment), {"made": "7"}).export["deployment"]

    assert [resource["urn"] for resource in state["resources"]] == ["old", "made"]
    assert [pending["resource"]["urn"] for pending in state["pending_operations"]] == ["not-made"]
    adopted = state["resources"][1]
    assert adopted["id"] == "7"
    assert adopted["inputs"] == {"name": "made", "networks": [{"ip": "10.0.0.11"}]}
    # The official provider looks for the id there.
    assert adopted["outputs"] == {**adopted["inputs"], "id": "7"}
    # The original stays as it was: it may be needed when the import fails.
    assert len(deployment["deployment"]["pending_operations"]) == 2


def test_a_new_ip_address_of_a_control_plane_is_recorded_in_the_state() -> None:
    """
    The old IP address was blocked. The credentials in the state are updated too, because a refresh
    uses them.
    """
    labels = naming.labels("demo", role="control-plane", pool="cp", index=1)
    address = {"urn": "ip", "type": PRIMARY_IP, "id": "30", "inputs": {"labels": labels}}
    addresses = {"public_address": "192.0.2.1", "private_address": "10.0.0.11"}
    node = {"node_name": "demo-cp-1", "server_id": "7", "role": "control-plane", **addresses}
    gate = {"kubeconfig": {"plaintext": "https://192.0.2.1:6443 192.0.2.11"}}
    resources = [
        address,
        {"urn": "node", "type": "oxide:index:Node", "id": "demo-cp-1", "inputs": node},
        {"urn": "gate", "type": "oxide:index:ApiGate", "id": "api", "inputs": gate},
    ]
    deployment = {"deployment": {"resources": resources}}
    renamed: list[str] = []
    old = SimpleNamespace(name="demo-cp-1-ipv4", update=lambda name: renamed.append(name))
    client = _client()

    def assign_ip(id_: int, ip: str) -> None:
        public = SimpleNamespace(
            ipv4=SimpleNamespace(ip=ip), primary_ipv4=SimpleNamespace(id=id_), firewalls=[]
        )
        server = SimpleNamespace(id=7, name="db", labels={}, public_net=public)
        client.servers = SimpleNamespace(get_all=lambda: [server])
        client.primary_ips = SimpleNamespace(get_by_id=lambda _id: old)

    def with_addresses() -> dict[str, Any]:
        state = State.of_export(deployment)
        accounts = accounts_of(_FakePulumi(), state)
        with mock.patch.object(hetzner_api, "client", return_value=client):
            return recover._with_addresses(state, accounts, accounts.of_stack).export

    assign_ip(30, "192.0.2.1")
    assert with_addresses() == deployment
    assert renamed == []

    assign_ip(31, "198.51.100.9")
    ip, updated_node, api = with_addresses()["deployment"]["resources"]
    assert (ip["id"], ip["outputs"]["id"]) == ("31", "31")
    assert updated_node["inputs"]["public_address"] == "198.51.100.9"
    assert api["inputs"]["kubeconfig"]["plaintext"] == "https://198.51.100.9:6443 192.0.2.11"
    assert renamed == ["demo-cp-1-ipv4-30"]
    # A refresh has dropped the old IP, and a run would create a third.
    planned = creation(urn="ip", type=PRIMARY_IP, inputs={"labels": labels})
    assert View(state_of(*resources[1:]), client).lost([planned]) == {"ip": "31"}


class _RestartingApi:
    """A control plane that starts serving after some failed requests."""

    servers = ("https://192.0.2.1:6443", "https://192.0.2.2:6443")

    def __init__(self, refusals: int) -> None:
        self.refusals = refusals
        self.probed_servers: list[str] = []

    def not_ready_reason(self, server: str) -> str | None:
        self.probed_servers.append(server)
        return "Connection refused" if len(self.probed_servers) <= self.refusals else None


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """A clock that advances only during sleeps. The list's only item is the current time."""
    now = [0.0]

    def sleep(seconds: float) -> None:
        now[0] += seconds

    monkeypatch.setattr("time.monotonic", lambda: now[0])
    monkeypatch.setattr("time.sleep", sleep)
    return now


def _with_gate(
    monkeypatch: pytest.MonkeyPatch, api: _RestartingApi, *, killed: bool = True
) -> State:
    def client(kubeconfig: str, _timeout: float) -> _RestartingApi:
        assert kubeconfig == "planted-kubeconfig"
        return api

    monkeypatch.setattr("oxide_components.cluster.state.clusters.KubernetesApi", client)
    kubeconfig = shown("planted-kubeconfig")
    inputs = {"cluster_name": "prod", "kubeconfig": kubeconfig}
    gate = {"type": "oxide:index:ApiGate", "inputs": inputs}
    pending = [{"type": "updating", "resource": gate}] if killed else []
    return state_of({"type": SERVER}, gate, pending_operations=pending)


def test_an_api_that_restarts_after_a_killed_run_is_waited_for(
    monkeypatch: pytest.MonkeyPatch, clock: list[float], capsys: pytest.CaptureFixture[str]
) -> None:
    assert wait_for_api(_with_gate(monkeypatch, _RestartingApi(refusals=100)))

    assert clock[0] > 60
    assert capsys.readouterr().out == (
        "waiting up to 600 s for the Kubernetes API at https://192.0.2.1:6443: Connection refused\n"
    )


def test_a_ready_api_is_probed_once_per_server_without_a_wait(
    monkeypatch: pytest.MonkeyPatch, clock: list[float], capsys: pytest.CaptureFixture[str]
) -> None:
    api = _RestartingApi(refusals=0)

    assert wait_for_api(_with_gate(monkeypatch, api))
    assert api.probed_servers == list(api.servers)
    assert clock == [0.0]
    assert capsys.readouterr().out == ""


def test_the_first_control_plane_is_not_waited_for_if_another_serves(
    monkeypatch: pytest.MonkeyPatch, clock: list[float], capsys: pytest.CaptureFixture[str]
) -> None:
    assert not wait_for_api(_with_gate(monkeypatch, _RestartingApi(refusals=1)))

    assert clock == [0.0]
    assert "not ready at https://192.0.2.1:6443: Connection refused" in capsys.readouterr().out


@pytest.mark.parametrize(("killed", "seconds"), [(True, 600), (False, 20)])
def test_a_dead_api_is_waited_for_long_only_after_a_killed_run(
    monkeypatch: pytest.MonkeyPatch, clock: list[float], killed: bool, seconds: int
) -> None:
    api = _RestartingApi(refusals=10**6)

    assert not wait_for_api(_with_gate(monkeypatch, api, killed=killed))
    assert clock == [seconds]


@pytest.mark.parametrize("resources", [None, [], [{"type": SERVER}]])
def test_recover_does_not_wait_for_an_api_that_was_never_up(
    clock: list[float], resources: list[dict[str, str]] | None
) -> None:
    wait_for_api(State.of_export({"deployment": {"resources": resources}}))

    assert clock == [0.0]


def test_an_adopted_server_replaces_the_entry_that_is_pending_replacement() -> None:
    new = {"urn": "server", "type": SERVER, "inputs": {"name": "demo-cp-1"}}
    deployment = {
        "deployment": {
            "resources": [
                {"urn": "network"},
                {**new, "id": "5", "pendingReplacement": True},
                {"urn": "node", "dependencies": ["server"]},
            ],
            "pending_operations": [{"type": "creating", "resource": new}],
        }
    }

    state = taken_over(State.of_export(deployment), {"server": "9"}).export["deployment"]

    assert [(resource["urn"], resource.get("id")) for resource in state["resources"]] == [
        ("network", None),
        ("server", "9"),
        ("node", None),
    ]
    assert "pendingReplacement" not in state["resources"][1]
    assert state["pending_operations"] == []


def test_a_create_before_delete_server_is_adopted_beside_the_old_one() -> None:
    new = {"urn": "server", "type": SERVER, "inputs": {"name": "demo-worker-1"}}
    pending = [{"type": "creating", "resource": new}]
    deployment = {"deployment": {"resources": [{**new, "id": "5"}], "pending_operations": pending}}

    state = taken_over(State.of_export(deployment), {"server": "9"}).export["deployment"]
    assert [resource["id"] for resource in state["resources"]] == ["5", "9"]


class _FakePulumi:
    """
    A fake Pulumi with these resources and a program that would create others. It records commands.
    """

    refuses = False
    """Whether each preview fails after it has shown its steps."""

    def __init__(self, *resources: dict[str, Any], wanted: Sequence[dict[str, Any]] = ()) -> None:
        self.deployment: dict[str, Any] = {"deployment": {"resources": list(resources)}}
        self.wanted = wanted
        self.commands: list[str] = []

    def read(self, *arguments: str) -> str:
        if arguments[:2] == ("stack", "export"):
            return json.dumps(self.deployment)
        if arguments[0] == "config":
            return json.dumps({"hcloud:token": {"value": "right"}})
        self.commands.append(arguments[0])
        if arguments[0] != "preview":
            return ""
        known = {resource["urn"] for resource in self.deployment["deployment"]["resources"]}
        steps = [
            {"op": "create", "newState": resource}
            for resource in self.wanted
            if resource["urn"] not in known
        ]
        text = json.dumps({"steps": steps})
        if self.refuses:
            raise PulumiError("refused", text)
        return text

    def write(self, text: str, *arguments: str) -> None:
        assert arguments == ("stack", "import")
        self.deployment = json.loads(text)

    def show(self, *arguments: str) -> int:
        self.commands.append(" ".join(arguments))
        return 0


@pytest.fixture
def run_recover(monkeypatch: pytest.MonkeyPatch) -> Callable[[_FakePulumi, Any], int]:
    """Runs the command on a stack and a project."""
    monkeypatch.setattr(recover, "end_orphans", list)

    def run(stack: Any, client: Any) -> int:
        monkeypatch.setattr(hetzner_api, "client", lambda _: client)
        return recover.recover(stack, confirmed=True)

    return run


def test_a_confirmed_recovery_does_not_skip_the_preview(
    run_recover: Callable[[_FakePulumi, Any], int],
) -> None:
    stack = _FakePulumi()

    assert run_recover(stack, _client()) == 0
    assert stack.commands[-1] == "up --yes"


def test_the_state_is_imported_if_only_an_ip_address_has_changed(
    run_recover: Callable[[_FakePulumi, Any], int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recover, "_with_addresses", lambda *_: state_of())
    stack = _FakePulumi(_server("demo-cp-1", "7"))

    assert run_recover(stack, _client((7, "demo-cp-1", "demo"))) == 0
    assert stack.deployment["deployment"]["resources"] == []


def _server(name: str, id_: str | None = None, **inputs: Any) -> dict[str, Any]:
    id_field = {"id": id_} if id_ else {}
    inputs = {"name": name, "labels": {"cluster": "demo"}, **inputs}
    return {
        "urn": name,
        "type": SERVER,
        "custom": True,
        "provider": "p",
        "inputs": inputs,
        **id_field,
    }


def test_with_another_projects_token_nothing_is_changed(
    run_recover: Callable[[_FakePulumi, Any], int],
) -> None:
    stack = _FakePulumi(_server("demo-cp-1", "7"))

    with pytest.raises(OxideError, match="Set the correct token"):
        run_recover(stack, _client((8, "demo-cp-1", "demo")))
    assert stack.commands == []


@pytest.mark.parametrize("refuses", [False, True])
def test_a_server_missing_from_the_state_is_adopted_before_the_refresh(
    run_recover: Callable[[_FakePulumi, Any], int], refuses: bool
) -> None:
    node = {"urn": "node", "type": "oxide:index:Node", "inputs": {"server_id": "8"}}
    lost = _server("demo-cp-2", userData="[secret]", image=UNKNOWN, networks=[{"ip": "10.0.0.12"}])
    unresolved = _server("demo-cp-3", networks=[{"subnetId": UNKNOWN}])
    stack = _FakePulumi(_server("demo-cp-1", "7"), node, wanted=[lost, unresolved])
    stack.refuses = refuses
    servers = [(7, "demo-cp-1", "demo"), (8, "demo-cp-2", "demo"), (9, "demo-cp-3", "demo")]

    assert run_recover(stack, _client(*servers)) == 0

    *_, adopted = stack.deployment["deployment"]["resources"]
    assert adopted["id"] == adopted["outputs"]["id"] == "8"
    # The refresh reads the image, and only where one is recorded.
    assert adopted["inputs"] == _server("", networks=[{"ip": "10.0.0.12"}])["inputs"] | {
        "name": "demo-cp-2",
        "image": "0",
    }
    assert stack.commands[-2:] == [
        "refresh --yes --skip-preview --clear-pending-creates",
        "up --yes",
    ]


@pytest.mark.parametrize(("refuses", "previews"), [(False, 1), (True, 2)])
def test_the_preview_is_repeated_after_adoption_only_if_it_failed(
    run_recover: Callable[[_FakePulumi, Any], int], refuses: bool, previews: int
) -> None:
    node = {"urn": "node", "type": "oxide:index:Node", "inputs": {"server_id": "8"}}
    stack = _FakePulumi(_server("demo-cp-1", "7"), node, wanted=[_server("demo-cp-2")])
    stack.refuses = refuses

    run_recover(stack, _client((7, "demo-cp-1", "demo"), (8, "demo-cp-2", "demo")))

    assert stack.commands.count("preview") == previews


def test_an_adopted_resource_has_no_dangling_parent_or_dependency() -> None:
    known = {"urn": "pool", "type": "oxide:index:WorkerPool"}
    wanted = {**_server("worker"), "parent": "pool", "dependencies": ["pool", "gone"]}
    orphan = {**_server("other"), "parent": "gone", "dependencies": ["worker"]}
    planned = state_of(wanted, orphan).resources

    updated = with_lost(state_of(known), planned, {"worker": "1", "other": "2"}).export

    _, worker, other = updated["deployment"]["resources"]
    assert (worker["parent"], worker["dependencies"]) == ("pool", ["pool"])
    assert ("parent" in other, other["dependencies"]) == (False, ["worker"])


def _provider(kind: str, name: str, token: str, **inputs: str) -> dict[str, Any]:
    key = "token" if kind == "hcloud" else "hcloud_token"
    secret = {key: shown(token)} if token else {}
    type_token = f"pulumi:providers:{kind}"
    return {"urn": f"{type_token}::{name}", "type": type_token, "inputs": {**secret, **inputs}}


def _with_provider(resource: dict[str, Any], provider: dict[str, Any]) -> dict[str, Any]:
    return {**resource, "provider": f"{provider['urn']}::id"}


def _identity(provider: dict[str, Any]) -> dict[str, Any]:
    kind = "oxide:index:ClusterIdentity"
    return _with_provider({"urn": f"{kind}::{provider['urn']}", "type": kind}, provider)


def _tokens(stack: _FakePulumi) -> dict[str, str]:
    return {
        resource["urn"].rpartition("::")[2]: json.loads(value["plaintext"])
        for resource in stack.deployment["deployment"]["resources"]
        for key, value in resource.get("inputs", {}).items()
        if key.endswith("token")
    }


def test_a_refresh_does_not_use_the_token_of_an_earlier_run(
    run_recover: Callable[[_FakePulumi, Any], int],
) -> None:
    oxide_provider = _provider("oxide", "cluster-oxide", "wrong")
    stack = _FakePulumi(
        _provider("hcloud", "default_1", "wrong"),
        oxide_provider,
        _provider("hcloud", "default_2", "right"),
        _provider("hcloud", "default_from_environment", ""),
        _identity(oxide_provider),
    )
    run_recover(stack, _client())

    assert _tokens(stack) == dict.fromkeys(("default_1", "cluster-oxide", "default_2"), "right")


def test_recover_keeps_the_token_of_the_users_own_provider(
    run_recover: Callable[[_FakePulumi, Any], int],
) -> None:
    oxide_provider = _provider("oxide", "cluster-oxide", "wrong")
    user_provider = _provider("hcloud", "dns", "theirs")
    stack = _FakePulumi(
        oxide_provider,
        user_provider,
        _identity(oxide_provider),
        _with_provider(_server("mail", "7"), user_provider),
    )
    run_recover(stack, _client())

    assert _tokens(stack) == {"cluster-oxide": "right", "dns": "theirs"}


def test_recover_uses_the_token_of_the_clusters_explicit_provider(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    explicit = _provider("hcloud", "blue", "blue")
    oxide_provider = _provider("oxide", "blue-oxide", "outdated", hcloud_provider=explicit["urn"])
    stack: Any = _FakePulumi(
        _provider("hcloud", "default", "users"), explicit, oxide_provider, _identity(oxide_provider)
    )
    used = set()
    monkeypatch.setattr(recover, "end_orphans", list)
    monkeypatch.setattr(hetzner_api, "client", lambda account: used.add(account.token) or _client())

    recover.recover(stack, confirmed=True)

    assert used == {"blue"}
    assert _tokens(stack) == {"default": "users", "blue": "blue", "blue-oxide": "blue"}
