"""A program with its own Hetzner network gets one refusal, whose arguments work as pasted."""

from dataclasses import dataclass, replace
from ipaddress import IPv4Network

import pulumi
import pytest

from oxide_components import testing
from oxide_components.settings.catalogue import Catalogue, ExistingNetwork, Hetzner
from oxide_components.settings.schema.invalid_values import known
from oxide_components.settings.schema.settings import Settings
from tests.support.catalogue import OFFERS

pytestmark = pytest.mark.usefixtures("offline")

OWN = """
import pulumi_hcloud as hcloud
import oxide_components as oxide

own = hcloud.Network("own", ip_range="10.0.0.0/16")
hcloud.NetworkSubnet(
    "mine", network_id=own.id, type="cloud", network_zone="eu-central", ip_range="10.0.1.0/24"
)
"""
CLUSTER = 'oxide.Cluster("prod", ARGUMENTS)'
PLANE = """
secrets = oxide.TalosSecrets("secrets")
plane = oxide.ControlPlane("cp", secrets=secrets, firewall=oxide.Firewall("firewall"), ARGUMENTS)
oxide.WorkerPool("worker", control_plane=plane, count=2)
oxide.CiliumRelease("cilium", control_plane=plane)
"""
NETWORK = PLANE.replace("ARGUMENTS", 'network=oxide.Network("network", ARGUMENTS)')

CREATED = "7"
STILL_EMPTY = "8"
NOT_CREATED = ""


@dataclass(frozen=True, kw_only=True)
class _Project(Hetzner):
    token: str = "planted"

    def look(self, settings: Settings, _earlier: object = None) -> Catalogue:
        network = ExistingNetwork(
            range=IPv4Network("10.0.0.0/16"), subnets={IPv4Network("10.0.1.0/24"): "eu-central"}
        )
        networks = {CREATED: network, STILL_EMPTY: replace(network, subnets={})}
        return replace(OFFERS, network=networks.get(known(lambda: str(settings.network.id), "")))


@pytest.fixture
def hetzner(offline: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("oxide_components.settings.cluster_config._hetzner", lambda _: _Project())


def _run(
    program: str, arguments: str, id_: str = CREATED, mocks: type[testing.Mocks] = testing.Mocks
) -> testing.Recorder:
    code = OWN + program.replace("ARGUMENTS", arguments)
    return testing.run(lambda: exec(code, {}), mocks=mocks({"own": {"id": id_}}))  # noqa: S102


def _refusal(program: str, arguments: str, id_: str = CREATED) -> str:
    with pytest.raises(pulumi.RunError) as raised:
        _run(program, arguments, id_)
    _header, problem = str(raised.value).split("\n  ")
    return problem


def _subnets(recorder: testing.Recorder) -> list[str]:
    subnets = (entry for entry in recorder.registrations if entry.type.endswith(":NetworkSubnet"))
    return sorted(subnet.inputs["ipRange"] for subnet in subnets)


@pytest.mark.usefixtures("hetzner")
@pytest.mark.parametrize(
    ("program", "arguments", "start"),
    [
        (CLUSTER, 'network={"id": own.id}', "Cluster prod:network.id: 7 needs other CIDRs"),
        (CLUSTER, 'network={"id": own.id, "cidr": "10.0.0.0/16"}', "Cluster prod:network.id: 7"),
        (CLUSTER, 'network={"id": own.id, "cidr": own.ip_range}', "Cluster prod:network.cidr:"),
        (CLUSTER, 'network={"network_id": own.id}', "Cluster prod:network.network_id:"),
        (CLUSTER, "network=own", "Cluster prod:network: the argument is a Hetzner network"),
        (CLUSTER, "network_id=7", "Cluster prod:network_id: the argument does not exist"),
        (NETWORK, "network_id=own.id", "Network network:network_id: 7 needs other CIDRs"),
        (NETWORK, "id=own.id", "Network network:id: the argument does not exist"),
        (NETWORK, "network_id=own", "Network network:network_id: the argument is a Hetzner"),
        (PLANE, "network=own", "ControlPlane cp:network: the argument is a Hetzner network"),
        (PLANE, "network=7", "ControlPlane cp:network: the argument is an ID"),
    ],
)
def test_the_second_try_passes(program: str, arguments: str, start: str) -> None:
    problem = _refusal(program, arguments)
    assert problem.startswith(start)

    recorder = _run(program, problem.partition(". Write")[2].partition(": ")[2])

    assert _subnets(recorder) == ["10.0.0.0/24", "10.0.1.0/24", "10.0.2.0/24"]
    assert not [warning for warning in recorder.warnings if "subnet" in warning.lower()]


@pytest.mark.usefixtures("hetzner")
@pytest.mark.parametrize(
    ("program", "arguments", "id_"),
    [
        (CLUSTER, 'network={"id": own.id}', NOT_CREATED),
        (PLANE, "network=own", NOT_CREATED),
        (PLANE, "network=own", STILL_EMPTY),
    ],
)
def test_a_proposal_leaves_room_for_subnets_that_are_not_created_yet(
    program: str, arguments: str, id_: str
) -> None:
    problem = _refusal(program, arguments, id_)
    assert "Oxide cannot see your own subnets yet" in problem
    pasted = problem.partition("where `own` is your hcloud.Network: ")[2]

    _run(program, pasted, id_)

    assert _subnets(_run(program, pasted)) == ["10.0.1.0/24", "10.0.128.0/24", "10.0.129.0/24"]


@pytest.mark.usefixtures("hetzner")
def test_the_line_keeps_the_other_arguments_of_the_network() -> None:
    problem = _refusal(NETWORK, 'id=7, ipv6=False, rdns="{name}.example.com"')

    assert ': network_id=7, cidr="10.0.0.0/16", ' in problem
    assert 'ipv6=False, rdns="{name}.example.com"' in problem


@pytest.mark.usefixtures("hetzner")
def test_a_refused_cluster_creates_nothing() -> None:
    created: list[str] = []

    class Mocks(testing.Mocks):
        def new_resource(
            self, args: pulumi.runtime.MockResourceArgs
        ) -> tuple[str, dict[str, object]]:
            created.extend([args.name] if args.custom and ":providers:" not in args.typ else [])
            return super().new_resource(args)

    with pytest.raises(pulumi.RunError, match="free CIDRs"):
        _run(PLANE, "network=own", mocks=Mocks)

    assert set(created) <= {"own", "mine"}


def test_a_wrong_guess_gets_a_working_line_under_the_mocks_alone() -> None:
    problem = _refusal(CLUSTER, "network=own")

    assert len(_subnets(_run(CLUSTER, problem.partition("hcloud.Network: ")[2]))) == 3


def test_a_cluster_takes_no_network_component() -> None:
    with pytest.raises(pulumi.RunError, match=r'write network=\{"id": '):
        _run(CLUSTER, 'network=oxide.Network("network", network_id=own.id)')


SECOND = """
ranges = {"pod_cidr": "10.244.0.0/17", "service_cidr": "10.96.0.0/21", "control_planes": 1}
first = {"id": own.id, "cidr": "10.0.0.0/16", "worker_subnet": "10.0.2.0/24"}
oxide.Cluster("a", network=first, **ranges)
oxide.Cluster("b", network=first | ARGUMENTS, **ranges)
"""


@pytest.mark.usefixtures("hetzner")
def test_two_new_clusters_cannot_have_the_same_subnets() -> None:
    with pytest.raises(
        pulumi.RunError, match=r"subnet 10\.0\.[02]\.0/24 of the cluster . overlaps"
    ):
        _run(SECOND, "{}")


@pytest.mark.usefixtures("hetzner")
def test_two_new_clusters_share_a_network_with_their_own_subnets() -> None:
    others = '{"control_plane_subnet": "10.0.3.0/24", "worker_subnet": "10.0.4.0/24"}'

    assert len(set(_subnets(_run(SECOND, others)))) == 5
