"""An existing network takes one refusal, whose commands work as pasted."""

import re
import shlex
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network
from typing import Any

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.catalogue import Catalogue, ExistingNetwork, Hetzner
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.settings import Settings
from tests.support.catalogue import OFFERS
from tests.support.stack_values import raw

NATIVE = {"cilium.routingMode": "native", "addons.cloudController": True}
OF_TEMPLATE = {"podCidr": "10.0.128.0/17"}


@dataclass(frozen=True, kw_only=True)
class _Project(Hetzner):
    token: str = "planted"
    catalogue: Catalogue

    def look(self, _settings: Settings, _earlier: object = None) -> Catalogue:
        return self.catalogue


def _network(cidr: str, subnets: str = "", routes: str = "") -> ExistingNetwork:
    whole = IPv4Network(cidr)
    return ExistingNetwork(
        range=whole,
        subnets=dict.fromkeys(map(IPv4Network, subnets.split()), "eu-central"),
        routes=dict.fromkeys(map(IPv4Network, routes.split()), whole[2]),
    )


USUAL = replace(
    _network("10.0.0.0/16", "10.0.1.0/24"), occupants={IPv4Address("10.0.1.2"): "database"}
)


def _config(
    values: dict[str, Any], network: ExistingNetwork, *servers: str, **options: Any
) -> ClusterConfig:
    project = _Project(catalogue=replace(OFFERS, network=network, servers=frozenset(servers)))
    return ClusterConfig.parse(raw({"network.id": 7, **values}), hetzner=project, **options)


def _problems(
    values: dict[str, Any], network: ExistingNetwork, *servers: str, **options: Any
) -> tuple[str, ...]:
    with pytest.raises(ConfigError) as raised:
        _config(values, network, *servers, **options)
    return raised.value.problems


def test_the_refusal_has_every_reason_and_one_line_of_commands() -> None:
    assert _problems({}, USUAL) == (
        "oxide:network.id: 7 needs other CIDRs ("
        "network.cidr 10.0.0.0/21 is not the network's CIDR, 10.0.0.0/16; "
        "podCidr 10.0.16.0/20 overlaps network.cidr 10.0.0.0/16; "
        "serviceCidr 10.0.8.0/21 overlaps network.cidr 10.0.0.0/16; "
        "network.workerSubnet 10.0.1.0/24 is a subnet of network 7 that is already used by database"
        "); use these free CIDRs, which have room for 100 nodes and are permanent: "
        "`pulumi config set --path 'network.cidr' 10.0.0.0/16 && "
        "pulumi config set --path 'network.workerSubnet' 10.0.2.0/24 && "
        "pulumi config set podCidr 10.244.0.0/17 && pulumi config set serviceCidr 10.96.0.0/21`",
    )


@pytest.mark.parametrize(
    ("values", "network"),
    [
        (OF_TEMPLATE, USUAL),
        (OF_TEMPLATE | NATIVE, USUAL),
        ({"network.cidr": "10.0.0.0/16"}, USUAL),
        ({"workers": 40}, USUAL),
        ({}, _network("10.0.0.0/16", "10.0.1.0/24")),
        (OF_TEMPLATE, _network("10.0.0.0/8", "10.0.0.0/16")),
        ({}, _network("172.16.0.0/16", "172.16.0.0/24")),
        ({}, _network("192.168.0.0/24", "192.168.0.0/25")),
        ({}, _network("10.0.0.0/21", "10.0.7.0/24", "0.0.0.0/0 10.0.0.0/23")),
        (NATIVE, _network("10.0.0.0/16", "10.0.0.0/24 10.0.1.0/24", "10.0.16.0/25")),
        (
            {"network.publicNodes": "controlPlanes", "network.natGateway": "10.7.0.2"},
            _network("10.7.0.0/16"),
        ),
    ],
)
def test_the_commands_give_settings_without_a_problem(
    values: dict[str, Any], network: ExistingNetwork
) -> None:
    (problem,) = _problems(values, network)
    (line,) = re.findall("`(.*)`", problem)
    changes = dict(shlex.split(command)[-2:] for command in line.split(" && "))

    assert _config(values | changes, network).warnings == ()


def test_other_problems_of_the_network_are_in_the_same_refusal() -> None:
    network = replace(USUAL, subnets={IPv4Network("10.0.1.0/24"): "us-east"})
    proposal, zone = _problems({}, network)

    assert "free CIDRs" in proposal
    assert "has subnets in zone us-east" in zone


@pytest.mark.parametrize(
    ("network", "reason"),
    [
        (_network("10.0.0.0/16", "10.0.0.0/16"), "overlaps subnet 10.0.0.0/16 of network 7"),
        (_network("172.16.0.0/12"), "network.cidr 172.16.0.0/12 contains 172.31.1.1"),
    ],
)
def test_a_network_that_cannot_work_gets_no_commands(network: ExistingNetwork, reason: str) -> None:
    (problem,) = _problems({}, network)

    assert reason in problem
    assert problem.endswith("use another network, or remove network.id so that Oxide creates one")


def test_no_command_overwrites_a_setting_that_is_stored_as_text() -> None:
    (problem,) = _problems({}, USUAL, texts=["network"])

    assert "pulumi config" not in problem
    assert "Set network.cidr to 10.0.0.0/16, network.workerSubnet to 10.0.2.0/24," in problem


def test_no_command_sets_what_the_program_overrides() -> None:
    (problem,) = _problems({}, USUAL, overrides={"podCidr": "10.0.128.0/17"})

    assert "pulumi config" not in problem
    assert "overrides.pod_cidr to 10.244.0.0/17" in problem


def test_a_cluster_that_exists_or_is_restored_gets_no_other_cidrs() -> None:
    values = {"network.cidr": "10.0.0.0/16"}
    problems = [
        *_problems(values, USUAL, "oxide-cp-1"),
        *_problems(values, replace(USUAL, begun=True)),
        *_problems({**values, "backup.restoreFrom": "snapshot.db"}, USUAL),
    ]

    assert not any("free CIDRs" in problem for problem in problems)
