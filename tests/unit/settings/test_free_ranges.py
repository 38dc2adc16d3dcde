"""The search for free CIDRs in an existing network."""

from dataclasses import replace
from ipaddress import IPv4Network
from random import Random

import pytest

from oxide_components.common.facts.addressing import RFC1918, AddressPlan
from oxide_components.settings.checks.ranges import PUBLIC_GATEWAY, range_problems
from oxide_components.settings.free_ranges import free_plan
from oxide_components.settings.schema.settings import Settings

DEFAULT = Settings(cluster_name="demo").address_plan


def _free(network: str, *taken: str, workers: int = 2, **changes: object) -> list[str] | None:
    given = replace(DEFAULT, network=IPv4Network(network), **changes)  # type: ignore[arg-type]
    plan = free_plan(given, [*map(IPv4Network, taken)], control_planes=3, workers=workers)
    return plan and [*map(str, _cidrs(plan))]


def _cidrs(plan: AddressPlan) -> list[IPv4Network]:
    return [*plan.subnets.values(), *plan.cluster_ranges.values()]


@pytest.mark.parametrize(
    ("network", "taken", "expected"),
    [
        ("10.0.0.0/16", "10.0.1.0/24", "10.0.0.0/24 10.0.2.0/24 10.244.0.0/17 10.96.0.0/21"),
        ("10.0.0.0/8", "10.0.0.0/16", "10.1.0.0/24 10.1.1.0/24 172.16.0.0/17 172.16.128.0/21"),
        ("10.0.0.0/24", "", "10.0.0.0/25 10.0.0.128/25 10.0.16.0/20 10.0.8.0/21"),
        (
            "192.168.0.0/24",
            "192.168.0.0/25",
            "192.168.0.128/26 192.168.0.192/26 10.0.16.0/20 10.0.8.0/21",
        ),
    ],
)
def test_only_what_does_not_fit_moves(network: str, taken: str, expected: str) -> None:
    assert _free(network, *taken.split()) == expected.split()


def test_a_pod_cidr_that_moves_does_not_shrink() -> None:
    assert "10.244.0.0/16" in (_free("10.0.0.0/15", pods=IPv4Network("10.1.0.0/16")) or ())


def test_there_is_no_plan_without_room() -> None:
    assert _free("10.0.0.0/16", "10.0.0.0/16") is None
    assert _free("10.0.0.0/24", "10.0.0.0/25", workers=70) is None
    assert _free("10.0.0.0/24", native_routing=True) is None
    assert _free("172.16.0.0/12") is None


def _inside(random: Random, area: IPv4Network, longest: int) -> IPv4Network:
    address = area[random.randrange(area.num_addresses)]
    return IPv4Network((address, random.randint(area.prefixlen, longest)), strict=False)


def test_every_proposal_passes_the_checks_and_overlaps_nothing() -> None:
    random = Random(7)  # noqa: S311
    proposals = 0
    for _ in range(500):
        network = _inside(random, random.choice(RFC1918), 24)
        areas = [network, network, *RFC1918]
        taken = [_inside(random, random.choice(areas), 30) for _ in range(random.randrange(6))]
        given = AddressPlan(
            network=network,
            control_subnet=_inside(random, random.choice(areas), 32),
            worker_subnet=_inside(random, random.choice(areas), 32),
            pods=_inside(random, random.choice(areas), 32),
            services=_inside(random, random.choice(areas), 32),
            node_cidr_mask_size=random.randint(22, 28),
            native_routing=random.random() < 0.3,
        )
        counts = {"control_planes": random.choice([1, 3, 5]), "workers": random.randrange(95)}
        plan = free_plan(given, taken, **counts)
        if plan is None:
            is_roomy = network.prefixlen <= 14 and not taken
            assert PUBLIC_GATEWAY in network or not is_roomy, given
            continue
        proposals += 1
        assert plan.network == network
        assert range_problems(plan, **counts) == [], given
        assert not any(cidr.overlaps(other) for cidr in _cidrs(plan) for other in taken), given
        assert plan.control_subnet < plan.worker_subnet
        assert free_plan(plan, taken, **counts) == plan
    assert proposals > 300
