"""Firewall rules: the APIs for administrators, ingress for the internet, and nothing else."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from oxide_components.common.facts.firewall_rules import (
    ANYWHERE,
    CLUSTER_PORTS,
    Rule,
    is_public,
    normalise,
    rules_for,
)
from oxide_components.settings.checks.firewall import too_many

ADMINS = ["203.0.113.7/32", "2001:db8::/64"]


def test_control_planes_open_both_apis_to_administrators_only() -> None:
    rules = rules_for("controlPlane", ADMINS)
    assert [(r.protocol, r.port, r.source_ips) for r in rules] == [
        ("tcp", "6443", tuple(ADMINS)),
        ("tcp", "50000", tuple(ADMINS)),
    ]


def test_workers_open_the_talos_api_to_administrators_and_ingress_to_the_internet() -> None:
    rules = rules_for("worker", ADMINS, [443, 80])
    assert [(r.port, r.source_ips) for r in rules] == [
        ("50000", tuple(ADMINS)),
        ("80", ANYWHERE),
        ("443", ANYWHERE),
    ]
    assert all(r.direction == "in" and r.description for r in rules)


def test_schedulable_control_planes_open_the_apis_and_ingress() -> None:
    assert [r.port for r in rules_for("controlPlane", ADMINS, [80])] == ["6443", "50000", "80"]


def test_more_than_50_firewall_rules_are_rejected() -> None:
    assert not list(too_many("worker", rules_for("worker", ADMINS, range(1, 50))))
    (problem,) = too_many("worker", rules_for("worker", ADMINS, range(1, 51)))
    assert problem.value == "51 rules"


cidrs = st.lists(
    st.one_of(
        st.ip_addresses(v=4).map(str),
        st.integers(0, 255).map(lambda n: f"198.51.{n}.0/24"),
        st.integers(0, 9).map(lambda n: f"2001:db8:{n}::/64"),
    ),
    min_size=1,
    max_size=20,
)


@given(cidrs)
def test_the_order_and_repetition_of_ranges_change_nothing(admin_cidrs: list[str]) -> None:
    """Otherwise a reordered setting would show up as a firewall change."""
    expected = rules_for("worker", admin_cidrs, [80, 443])
    assert rules_for("worker", [*reversed(admin_cidrs), *admin_cidrs], [443, 80, 80]) == expected
    assert normalise(normalise(admin_cidrs)) == normalise(admin_cidrs)


@given(cidrs)
def test_the_cluster_ports_are_never_open_to_the_internet(admin_cidrs: list[str]) -> None:
    for rule in (
        *rules_for("controlPlane", admin_cidrs),
        *rules_for("worker", admin_cidrs, [80, 443]),
    ):
        if int(rule.port) in CLUSTER_PORTS:
            assert rule.source_ips == normalise(admin_cidrs)


@pytest.mark.parametrize(
    ("ranges", "public"),
    [
        (["0.0.0.0/0"], True),
        (["::/0"], True),
        (["0.0.0.0/1", "128.0.0.0/2", "192.0.0.0/2"], True),
        (["0.0.0.0/1"], False),
        (["203.0.113.7"], False),
    ],
)
def test_ranges_that_add_up_to_the_internet_are_public(ranges: list[str], public: bool) -> None:
    assert is_public(ranges) is public


def test_a_firewall_takes_500_effective_rules_and_no_more() -> None:
    """Each rule, including Oxide's own, counts once for each of its CIDRs."""

    def extra(ranges: int) -> list[Rule]:
        sources = tuple(f"198.51.{number}.0/24" for number in range(100))
        counts = [100, 100, 100, 100, ranges]
        return [
            Rule("in", "tcp", str(8000 + n), sources[:count], "") for n, count in enumerate(counts)
        ]

    # Both APIs for two CIDRs, and port 80 for the internet.
    rules = rules_for("controlPlane", ADMINS, [80], extra(94))
    assert len(rules) == 8
    assert not list(too_many("controlPlane", rules))
    rules = rules_for("controlPlane", ADMINS, [80], extra(95))
    (problem,) = too_many("controlPlane", rules)
    assert problem.value == "501 effective rules"
