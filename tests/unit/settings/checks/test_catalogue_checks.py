"""Unknown, retired or missing Hetzner offerings are rejected, except for existing nodes."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network
from threading import Barrier
from types import SimpleNamespace
from typing import Any

import pytest
from hcloud import APIException

from oxide_components.cluster.machine_config.config_validation import ValidatedProps, need_refusals
from oxide_components.common.facts import naming
from oxide_components.components.assembly.warnings import first_history, unmet_needs
from oxide_components.errors import ConfigError
from oxide_components.settings import catalogue
from oxide_components.settings.catalogue import (
    Catalogue,
    ExistingImage,
    ExistingNetwork,
    Hetzner,
)
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.policy import fingerprints, judge
from oxide_components.settings.schema.settings import NetworkSettings, Settings, TalosSettings
from tests.support.catalogue import FUTURE, OFFERS, PAST
from tests.support.stack_values import pool, raw

NETWORK = ExistingNetwork(
    range=IPv4Network("10.0.0.0/16"),
    subnets={IPv4Network("10.0.200.0/24"): "eu-central"},
    routes={IPv4Network("0.0.0.0/0"): IPv4Address("10.0.200.2")},
)
IN_NETWORK = {
    "network.id": "7",
    "network.cidr": "10.0.0.0/16",
    "podCidr": "10.96.0.0/16",
    "serviceCidr": "10.97.0.0/16",
}


@dataclass(frozen=True, kw_only=True)
class _FakeHetzner(Hetzner):
    token: str = "planted"
    catalogue: Catalogue | Exception = OFFERS

    def look(self, settings: Settings, _earlier: object = None) -> Catalogue:
        assert settings.cluster_name == "oxide"
        if isinstance(self.catalogue, Exception):
            raise self.catalogue
        return self.catalogue


def _config(values: Mapping[str, Any], catalogue: Catalogue | Exception = OFFERS) -> ClusterConfig:
    return ClusterConfig.parse(raw(dict(values)), hetzner=_FakeHetzner(catalogue=catalogue))


def _problems(values: Mapping[str, Any], catalogue: Catalogue = OFFERS) -> tuple[str, ...]:
    with pytest.raises(ConfigError) as raised:
        _config(values, catalogue)
    return raised.value.problems


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        (
            {"controlPlaneServerType": "cx99"},
            "oxide:controlPlaneServerType: cx99 does not exist at Hetzner; use one that nbg1 has: cx33, cpx41",
        ),
        (
            {"workerServerType": "cpx31"},
            f"oxide:workerServerType: cpx31 can no longer be ordered in nbg1 since {PAST:%Y-%m-%d}; use one that nbg1 has: cpx41, cx33",
        ),
        (
            {"workerPools": [pool(serverType="cax21")]},
            "oxide:workerPools[0].serverType: cax21 is not available in nbg1; use one that nbg1 has: cpx41, cx33",
        ),
        (
            # It has no server yet, and could never have one.
            {
                "workerPools": [{"name": "a", "serverType": "cax21", "autoscale": {"max": 2}}],
                "addons": {"cloudController": True},
            },
            "oxide:workerPools[0].serverType: cax21 is not available in nbg1; use one that nbg1 has: cpx41, cx33",
        ),
        (
            {"location": "old1"},
            "oxide:location: old1 does not exist at Hetzner; use one of ash, fsn1, nbg1, new1",
        ),
        (
            {"controlPlaneLocations": ["nbg1", "old1"]},
            "oxide:controlPlaneLocations[1]: old1 does not exist at Hetzner; use one of ash, fsn1, nbg1, new1",
        ),
        (
            {"controlPlaneLocations": ["fsn1", "nbg1"], "controlPlaneServerType": "cax21"},
            "oxide:controlPlaneServerType: cax21 is not available in nbg1; use one that nbg1 has: cpx41, cx33",
        ),
        (
            {"workerPools": [pool(location="ash", serverType="cpx31")]},
            "oxide:workerPools[0].location: ash is in network zone us-east, but the cluster is in eu-central; "
            "keep all nodes in one zone, because a Hetzner network cannot span zones",
        ),
        (
            {"api.loadBalancer": "private", "api.loadBalancerType": "lb99"},
            "oxide:api.loadBalancerType: lb99 does not exist at Hetzner; use one of lb11, lb21",
        ),
        (
            IN_NETWORK,
            "oxide:network.id: 7 is not a network in this Hetzner project; use an ID from `hcloud network list`",
        ),
    ],
)
def test_an_unavailable_type_location_or_network_gives_one_error(
    values: dict[str, Any], expected: str
) -> None:
    assert _problems(values) == (expected,)


@pytest.mark.parametrize("typed", ["cx32", "cx99", "cpx99", "cax99", "ccx99"])
def test_the_fix_names_types_of_the_same_kind_and_the_cheap_ones(typed: str) -> None:
    kinds = [
        *(f"cpx{n}{g}" for n in range(1, 6) for g in (1, 2)),
        *(f"ccx{n}3" for n in range(1, 7)),
    ]
    kinds += ["cax11", "cax21", "cax31", "cax41", "cx23", "cx33", "cx43", "cx53"]
    prices = {(kind, "nbg1"): 9.0 * int(kind[-2]) for kind in kinds}
    prices |= {("cx23", "nbg1"): 3.5, ("cx33", "nbg1"): 5.5}
    types = {kind: {"nbg1": None} for kind in kinds}

    (problem,) = _problems(
        {"workerServerType": typed}, replace(OFFERS, server_types=types, prices=prices)
    )

    suggested = problem.partition("nbg1 has: ")[2].split(", ")
    assert suggested[0].rstrip("0123456789") == typed.rstrip("0123456789")
    assert {"cx23", "cx33"} <= set(suggested)


STOCK = replace(
    OFFERS,
    server_types={name: {"nbg1": None} for name in ("cx33", "cx43", "cpx22", "cpx32", "ccx13")}
    | {"cax21": {"nbg1": None}, "cpx31": {"nbg1": PAST}},
    sold_out=frozenset({("cx33", "nbg1"), ("cx43", "nbg1")}),
    memory={"cx33": 8, "cx43": 16, "cpx22": 4, "cpx31": 8, "cpx32": 8, "ccx13": 8, "cax21": 8},
    prices={
        (name, "nbg1"): price
        for name, price in {"cx33": 8.49, "cpx22": 19.49, "cpx32": 35.49, "cax21": 10.49}.items()
    },
)


def test_a_type_that_is_listed_as_unavailable_gets_a_warning_with_a_fix_that_works() -> None:
    (warning,) = _config({}, STOCK).warnings
    assert warning.endswith(
        "cx33 (also in workerServerType) is listed as unavailable in nbg1, but orders often "
        "succeed anyway; if Hetzner refuses one, try again later, or let new servers "
        "fall back to cpx32 (35.49 a month instead of 8.49) with fallbackServerTypes: "
        "`pulumi config set --path 'fallbackServerTypes[0]' cpx32`"
    )
    assert not _config({"fallbackServerTypes": ["cpx32"]}, STOCK).warnings


def test_a_sold_out_type_is_still_suggested_for_a_typo() -> None:
    (problem,) = _problems({"workerServerType": "cx34"}, STOCK)
    assert "cx33" in problem


SIZES = replace(
    OFFERS,
    server_types={name: {"nbg1": None} for name in ("cpx02", "cpx12", "cpx22")},
    cores={"cpx02": 1, "cpx12": 1, "cpx22": 2},
    memory={"cpx02": 1, "cpx12": 2, "cpx22": 4},
)


def test_a_rejection_names_all_settings_and_only_types_that_are_large_enough() -> None:
    pools = [pool(), pool(name="b", serverType="cx33")]
    assert _problems({"workerPools": pools}, SIZES) == (
        "oxide:controlPlaneServerType: cx33 (also in workerServerType, workerPools[1].serverType) "
        "does not exist at Hetzner; use one that nbg1 has: cpx22",
    )
    (problem,) = _problems({"controlPlaneServerType": "cpx22"}, SIZES)
    assert problem.endswith("use one that nbg1 has: cpx12, cpx22")
    assert not _config(
        {"controlPlaneServerType": "cpx22", "workerServerType": "cpx12"}, SIZES
    ).warnings


def test_a_type_that_is_too_small_is_named_with_its_size() -> None:
    small = {"controlPlaneServerType": "cpx12", "workerServerType": "cpx12"}
    assert _config(small, SIZES).warnings == (
        "oxide:controlPlaneServerType: cpx12 has 1 core and 2 GB, and a control plane needs 2 cores "
        "and 4 GB; use one that nbg1 has: cpx22",
    )
    (problem,) = _problems({**small, "workerServerType": "cpx02"}, SIZES)
    assert "cpx02 has 1 core and 1 GB, and a worker needs 1 core and 2 GB; use one" in problem


@pytest.mark.parametrize(
    ("locations", "fix"),
    [
        (["nbg1"], "later, or use fsn1 or new1, where it is listed as available"),
        (["nbg1", "fsn1", "new1"], "later"),
    ],
)
def test_no_type_is_suggested_in_a_sold_out_location(locations: list[str], fix: str) -> None:
    empty = {(name, location) for name in OFFERS.server_types for location in locations}
    (warning,) = _config({}, replace(OFFERS, sold_out=empty)).warnings
    assert warning.endswith(f"if Hetzner refuses one, try again {fix}")


def test_the_fix_extends_the_list_that_the_pool_uses() -> None:
    values = {
        "fallbackServerTypes": ["cpx32"],
        "workerPools": [pool(fallbackServerTypes=["cx43"])],
    }
    assert _config(values, STOCK).warnings[-1].endswith("[0].fallbackServerTypes[1]' cpx32`")


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"fallbackServerTypes": ["cpx99"]}, "fallbackServerTypes[0]: cpx99 does not exist"),
        (
            {"fallbackServerTypes": ["cpx32", "cpx22"]},
            "fallbackServerTypes[1]: cpx22 has less memory than cx33; use a type with at least 8 GB",
        ),
        (
            {"workerPools": [pool(serverType="cax21", fallbackServerTypes=["cpx32"])]},
            "workerPools[0].fallbackServerTypes[0]: cpx32 is an x86 type and cannot replace cax21",
        ),
    ],
)
def test_a_fallback_type_that_no_node_can_get_is_rejected(
    values: dict[str, Any], expected: str
) -> None:
    (problem,) = _problems(values, STOCK)
    assert expected in problem


def test_an_autoscaled_pool_is_advised_to_list_its_own_fallback_type() -> None:
    burst = {"name": "burst", "autoscale": {"min": 1, "max": 2}}
    values = {"workerPools": [burst], "addons.cloudController": True}
    config = _config({**values, "fallbackServerTypes": ["cpx32"]}, replace(STOCK, has_orders=True))

    assert config.pools[1].fallback_types == ()
    (warning,) = config.warnings
    assert "up to 2 further nodes" in warning
    assert warning.endswith("'workerPools[0].fallbackServerTypes[0]' cpx32`")


def test_each_pool_takes_the_listed_types_of_its_architecture_or_its_own_list() -> None:
    pools = [pool(serverType="cax21"), pool(name="b", fallbackServerTypes=[]), pool(name="c")]
    config = _config({"fallbackServerTypes": ["cpx32", "cx33"], "workerPools": pools}, STOCK)
    assert config.control_plane_fallback_types == ("cpx32",)
    assert [worker_pool.fallback_types for worker_pool in config.pools] == [
        ("cpx32",),
        (),
        (),
        ("cpx32",),
    ]


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"fallbackServerTypes": ["cpx31"]}, "cpx31 cannot be ordered in nbg1"),
        (
            {"fallbackServerTypes": ["cpx32"], "controlPlaneServerType": "cx43"},
            "cpx32 has less memory than cx43, but stays the server type of oxide-cp-1 as long as",
        ),
    ],
)
def test_a_retired_or_outgrown_fallback_type_gets_a_warning(
    values: dict[str, Any], expected: str
) -> None:
    running = replace(STOCK, types_in_use={"oxide-cp-1": "cpx32"})
    assert any(expected in warning for warning in _config(values, running).warnings)


def test_a_sold_out_type_only_warns_on_an_existing_cluster() -> None:
    """The workers have the same type as the existing control planes."""
    names = frozenset({"oxide-cp-1", "oxide-cp-2", "oxide-cp-3", "oxide-worker-1"})
    offers = replace(OFFERS, servers=names, sold_out=frozenset({("cx33", "nbg1")}))
    assert any(
        "listed as unavailable" in warning for warning in _config({"workers": 2}, offers).warnings
    )


@pytest.mark.parametrize(
    ("values", "fix"),
    [
        ({"workers": 3}, "put new nodes into a pool with another type: cpx41"),
        (
            {"controlPlanes": 5, "workers": 2},
            "restarts the control planes one at a time: cpx41",
        ),
        ({"workers": 2, "workerPools": [pool()]}, "use one that nbg1 has: cpx41, or fsn1 or new1,"),
    ],
)
def test_the_fix_for_a_sold_out_type_avoids_or_mentions_node_restarts(
    values: dict[str, Any], fix: str
) -> None:
    names = {f"oxide-{suffix}" for suffix in ("cp-1", "cp-2", "cp-3", "worker-1", "worker-2")}
    offers = replace(OFFERS, servers=frozenset(names), sold_out=frozenset({("cx33", "nbg1")}))
    # No fallback type is suitable.
    offers = replace(offers, memory={"cx33": 8, "cpx41": 4})
    offers = replace(offers, types_in_use=dict.fromkeys(names, "cx33"))
    (warning,) = [
        text for text in _config(values, offers).warnings if "listed as unavailable" in text
    ]
    assert "try again later, or " in warning
    assert fix in warning


def test_a_new_location_gets_its_network_zone_from_hetzner() -> None:
    """Hetzner adds locations more often than Oxide is released."""
    config = _config({"location": "new1"})
    assert (config.location, config.network_zone) == ("new1", "eu-central")


def test_an_unknown_type_is_reported_beside_an_unknown_location() -> None:
    values = {"location": "old1", "controlPlaneServerType": "cx99"}
    assert [line.split(" ")[:2] for line in _problems(values)] == [
        ["oxide:location:", "old1"],
        ["oxide:controlPlaneServerType:", "cx99"],
    ]


def test_parsing_and_catalogue_errors_are_reported_together() -> None:
    problems = _problems({"controlPlanes": 2, "controlPlaneServerType": "cx99", "typo": "x"})
    assert {line.split(":")[1] for line in problems} == {
        "controlPlanes",
        "controlPlaneServerType",
        "typo",
    }


def test_hetzner_limits_and_network_conflicts_are_reported_in_one_error() -> None:
    """All the problems are in one configuration, so the preview reports them in one error."""
    rule = {"protocol": "tcp", "sourceCidrs": ["203.0.113.7/32"]}
    problems = _problems(
        {
            "adminCidrs": ["0.0.0.0/0"],
            "api.loadBalancer": "public",
            "serviceCidr": "10.0.0.0/24",
            "network.workerSubnet": "10.0.1.0/28",
            "podCidr": "10.64.0.0/16",
            "cilium.routingMode": "native",
            "addons": {"cloudController": True},
            "workers": 97,
            "workerPools": [pool(location="ash")],
            "controlPlaneServerType": "cx99",
            "firewall.rules": [{**rule, "port": port} for port in range(8001, 8052)],
        }
    )

    expected = {
        "oxide:adminCidrs: 0.0.0.0/0": "the whole internet",
        "oxide:api.loadBalancer: public": "exposes the Kubernetes API",
        "oxide:serviceCidr: 10.0.0.0/24": "overlaps",
        "oxide:network.workerSubnet: 10.0.1.0/28": "addresses",
        "oxide:podCidr: 10.64.0.0/16": "network.cidr",
        "oxide:workerPools: 101 servers": "is more than the 100 that a Hetzner network allows",
        "oxide:workerPools[0].location: ash": "is in network zone us-east",
        "oxide:controlPlaneServerType: cx99": "does not exist at Hetzner",
        "oxide:firewall.rules: 53 rules": "more than the 50 that a Hetzner firewall allows",
    }
    for start, reason in expected.items():
        assert [p for p in problems if p.startswith(start) and reason in p], (start, problems)


def test_eleven_servers_of_a_pool_are_split_into_two_placement_groups() -> None:
    """
    Hetzner allows ten servers per group. The only remaining limit is the number of groups per
    project.
    """
    assert _config({"workers": 11}).workers == 11
    assert naming.group_count(11) == 2


def test_a_deprecated_server_type_gets_a_warning_with_its_end_date() -> None:
    (warning,) = _config({"workerServerType": "cpx41"}).warnings
    assert f"can be ordered in nbg1 until {FUTURE:%Y-%m-%d} only" in warning


@pytest.mark.parametrize(
    ("code", "advice"),
    [("unauthorized", "check hcloud:token"), ("rate_limit_exceeded", "wait ten minutes")],
)
def test_a_catalogue_that_cannot_be_read_is_a_warning(code: str, advice: str) -> None:
    (warning,) = _config({}, APIException(code, "planted", None)).warnings

    assert "could not be checked" in warning
    assert f"Hetzner: planted ({code}); {advice}" in warning


@pytest.mark.parametrize(
    ("network", "values", "expected"),
    [
        (
            replace(NETWORK, range=IPv4Network("10.0.0.0/17")),
            {},
            "network.cidr 10.0.0.0/16 is not the network's CIDR, 10.0.0.0/17",
        ),
        (
            replace(NETWORK, subnets={IPv4Network("10.0.1.128/25"): "eu-central"}),
            {},
            "network.workerSubnet 10.0.1.0/24 overlaps subnet 10.0.1.128/25 of network 7",
        ),
        (
            replace(NETWORK, subnets={IPv4Network("10.0.200.0/24"): "us-east"}),
            {},
            "network.id: 7 has subnets in zone us-east",
        ),
        (
            replace(NETWORK, routes={}),
            {"network.publicNodes": "none"},
            "network.publicNodes: none leaves nodes without internet access: network 7 has no route",
        ),
    ],
)
def test_an_existing_network_that_does_not_fit_is_rejected(
    network: ExistingNetwork, values: dict[str, Any], expected: str
) -> None:
    (problem,) = _problems({**IN_NETWORK, **values}, replace(OFFERS, network=network))
    assert expected in problem


CLUSTER_SUBNETS = {
    IPv4Network("10.0.0.0/24"): "eu-central",
    IPv4Network("10.0.1.0/24"): "eu-central",
}
EXISTING_SERVERS = frozenset({"oxide-cp-1"})


def _catalogue_with(network: ExistingNetwork, servers: frozenset[str] = frozenset()) -> Catalogue:
    return replace(OFFERS, network=network, servers=servers)


def test_an_existing_cluster_gets_no_warning_about_its_own_subnets() -> None:
    config = _config(
        IN_NETWORK, _catalogue_with(replace(NETWORK, subnets=CLUSTER_SUBNETS), EXISTING_SERVERS)
    )
    assert config.network.id == 7
    assert config.warnings == ()


def test_existing_empty_subnets_get_a_warning_on_a_new_cluster() -> None:
    warnings = _config(
        IN_NETWORK, _catalogue_with(replace(NETWORK, subnets=CLUSTER_SUBNETS))
    ).warnings
    assert [line.split(" is already a subnet of network 7,")[0] for line in warnings] == [
        "oxide:network.controlPlaneSubnet: 10.0.0.0/24",
        "oxide:network.workerSubnet: 10.0.1.0/24",
    ]
    assert all(
        "ignore this if an earlier run of this stack created it" in line for line in warnings
    )


def test_a_new_cluster_rejects_a_subnet_that_is_in_use() -> None:
    occupants = {
        IPv4Address("10.0.1.7"): "web",
        IPv4Address("10.0.1.8"): "balancer",
        IPv4Address("10.0.200.2"): "nat",
    }
    network = replace(NETWORK, subnets={**NETWORK.subnets, **CLUSTER_SUBNETS}, occupants=occupants)
    (problem,) = _problems(IN_NETWORK, _catalogue_with(network))
    assert (
        "(network.workerSubnet 10.0.1.0/24 is a subnet of network 7 that is already used by balancer, web)"
        in problem
    )


NATIVE = {
    "network.id": "7",
    "network.cidr": "10.0.0.0/16",
    "cilium.routingMode": "native",
    "addons": {"cloudController": True},
}
ROUTED = replace(
    NETWORK,
    routes={
        IPv4Network("0.0.0.0/0"): IPv4Address("10.0.200.2"),
        IPv4Network("10.0.16.128/25"): IPv4Address("10.0.1.2"),
    },
)


@pytest.mark.parametrize(
    ("network", "expected"),
    [
        (
            replace(NETWORK, subnets={IPv4Network("10.0.20.0/24"): "eu-central"}),
            "(podCidr 10.0.16.0/20 overlaps subnet 10.0.20.0/24 of network 7)",
        ),
        (
            replace(NETWORK, subnets={IPv4Network("10.0.8.0/22"): "eu-central"}),
            "(serviceCidr 10.0.8.0/21 overlaps subnet 10.0.8.0/22 of network 7)",
        ),
        (
            ROUTED,
            "(podCidr 10.0.16.0/20 contains the route of network 7 to 10.0.16.128/25 through 10.0.1.2)",
        ),
    ],
)
def test_native_routing_rejects_cidrs_that_overlap_a_subnet_or_route(
    network: ExistingNetwork, expected: str
) -> None:
    (problem,) = _problems(NATIVE, _catalogue_with(network))
    assert expected in problem


def test_a_subnet_inside_the_pod_cidr_only_warns_on_an_existing_cluster() -> None:
    """The CIDRs are immutable. If they were rejected, the cluster could not even be destroyed."""
    taken = {**CLUSTER_SUBNETS, IPv4Network("10.0.20.0/24"): "eu-central"}
    config = _config(
        NATIVE, _catalogue_with(replace(NETWORK, subnets=taken, begun=True), EXISTING_SERVERS)
    )

    assert config.warnings == (
        "oxide:podCidr: 10.0.16.0/20 overlaps subnet 10.0.20.0/24 of network 7; move that subnet to another CIDR",
    )


@pytest.mark.parametrize("servers", [EXISTING_SERVERS, frozenset[str]()])
def test_a_clusters_pod_routes_are_accepted_even_if_its_servers_are_lost(
    servers: frozenset[str],
) -> None:
    network = replace(ROUTED, subnets=CLUSTER_SUBNETS, begun=True)
    assert _config(NATIVE, _catalogue_with(network, servers)).network.id == 7


def test_without_native_routing_routes_are_ignored() -> None:
    routes = {IPv4Network("10.96.3.0/24"): IPv4Address("10.0.200.2")}
    assert _config(IN_NETWORK, _catalogue_with(replace(NETWORK, routes=routes))).network.id == 7


IMAGE = ExistingImage(status="available", architecture="x86")


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        (None, "7 is not an image in this Hetzner project; use an ID from `hcloud image list"),
        (replace(IMAGE, status="creating"), "7 is creating, and servers can boot only from an"),
        (replace(IMAGE, architecture="arm"), "7 is an image for arm, but new servers need x86;"),
    ],
)
def test_an_image_that_new_servers_cannot_boot_is_rejected(
    image: ExistingImage | None, expected: str
) -> None:
    (problem,) = _problems({"talos.image": "7"}, replace(OFFERS, image=image))
    assert f"oxide:talos.image: {expected}" in problem


def test_a_missing_image_is_accepted_if_all_servers_exist() -> None:
    assert _config({"talos.image": "7"}, replace(OFFERS, image=IMAGE)).talos.image_id == 7
    names = {*(f"oxide-cp-{n}" for n in (1, 2, 3)), "oxide-worker-1", "oxide-worker-2"}
    assert (
        _config({"talos.image": "7"}, replace(OFFERS, servers=frozenset(names))).talos.image_id == 7
    )


class _Project:
    """A Hetzner project with one network, as in hcloud's client; `requests` logs list calls."""

    def __init__(self, own: bool, groups: bool = False) -> None:
        self.requests: list[str] = []
        link, other = (
            SimpleNamespace(network=SimpleNamespace(id=id_), ip="10.0.1.7") for id_ in (7, 8)
        )
        control_plane = self._attached("oxide-cp-1", link, cluster="oxide")
        web = self._attached("web", link)
        outsider = self._attached("away", other)
        service = self._attached("a1b2", link, **{"hcloud-ccm/service-uid": "1"})
        self._servers = [*([control_plane] if own else []), web, outsider]
        self._balancers = [self._attached("oxide-api", link, cluster="oxide"), service]
        self.servers = SimpleNamespace(get_all=self._get_servers)
        self.load_balancers = SimpleNamespace(get_all=self._get_balancers)
        self.networks = SimpleNamespace(get_by_id=self._network)
        self.images = SimpleNamespace(get_by_id=self._image)
        self._groups = [SimpleNamespace(name="oxide-cp")] if groups else []
        self.placement_groups = SimpleNamespace(get_all=self._get_groups)
        nothing = SimpleNamespace(get_all=list)
        self.locations = self.server_types = self.load_balancer_types = nothing
        self.primary_ips = SimpleNamespace(get_all=lambda **_: [])

    @staticmethod
    def _attached(name: str, link: SimpleNamespace, **labels: str) -> SimpleNamespace:
        kind = SimpleNamespace(name="cx33", cores=4, memory=8, prices=[])
        return SimpleNamespace(
            name=name, labels=labels, private_net=[link], public_net=None, server_type=kind
        )

    def _get_servers(self, label_selector: str = "") -> list[SimpleNamespace]:
        self.requests.append(f"servers {label_selector}".strip())
        return [server for server in self._servers if server.labels or not label_selector]

    def _get_groups(self, label_selector: str) -> list[SimpleNamespace]:
        self.requests.append(f"placement groups {label_selector}")
        return self._groups

    def _get_balancers(self) -> list[SimpleNamespace]:
        self.requests.append("load balancers")
        return self._balancers

    @staticmethod
    def _image(image_id: int) -> SimpleNamespace:
        if image_id != 9:
            raise APIException("not_found", "image not found", None)
        return SimpleNamespace(status="creating", architecture="arm")

    def _network(self, network_id: int) -> SimpleNamespace:
        return SimpleNamespace(
            id=network_id,
            ip_range="10.0.0.0/16",
            subnets=[SimpleNamespace(ip_range="10.0.1.0/24", network_zone="eu-central")],
            routes=[SimpleNamespace(destination="0.0.0.0/0", gateway="10.0.200.2")],
            servers=[1, 2],
        )


def _use(monkeypatch: pytest.MonkeyPatch, project: _Project) -> None:
    monkeypatch.setattr(catalogue, "hetzner_client", lambda *_, **__: project)
    # test_cost.py tests it with the emulator.
    monkeypatch.setattr(catalogue, "look_up_billing", lambda *_: None)


def test_servers_locations_and_types_are_fetched_in_parallel(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    project = _Project(own=False)
    barrier = Barrier(3, timeout=10)

    def answer(**_: str) -> list[Any]:
        barrier.wait()
        return []

    project.servers = project.locations = project.server_types = SimpleNamespace(get_all=answer)
    _use(monkeypatch, project)

    assert Hetzner(token="planted").look(Settings(cluster_name="oxide")) is not None


@pytest.mark.parametrize(
    ("image_id", "image"),
    [
        (None, None),
        (8, None),
        (9, ExistingImage(status="creating", architecture="arm")),
    ],
)
def test_the_image_is_looked_up_if_the_stack_sets_its_id(
    monkeypatch: pytest.MonkeyPatch, image_id: int | None, image: ExistingImage | None
) -> None:
    _use(monkeypatch, _Project(own=False))

    offers = Hetzner(token="planted").look(
        Settings(cluster_name="oxide", talos=TalosSettings(image=image_id and str(image_id)))
    )

    assert offers is not None
    assert offers.image == image


@pytest.mark.parametrize(
    ("own", "groups", "requests", "occupants"),
    [
        (
            False,
            False,
            [
                "servers cluster=oxide",
                "placement groups cluster=oxide",
                "servers",
                "load balancers",
            ],
            {IPv4Address("10.0.1.7"): "web"},
        ),
        (False, True, ["servers cluster=oxide", "placement groups cluster=oxide"], {}),
        (True, True, ["servers cluster=oxide"], {}),
    ],
)
def test_other_users_of_the_network_are_looked_up_only_for_a_new_cluster(
    monkeypatch: pytest.MonkeyPatch,
    own: bool,
    groups: bool,
    requests: list[str],
    occupants: dict[IPv4Address, str],
) -> None:
    project = _Project(own, groups)
    _use(monkeypatch, project)

    offers = Hetzner(token="planted").look(
        Settings(cluster_name="oxide", network=NetworkSettings(id=7))
    )

    assert offers is not None
    assert offers.network == ExistingNetwork(
        range=IPv4Network("10.0.0.0/16"),
        subnets={IPv4Network("10.0.1.0/24"): "eu-central"},
        routes={IPv4Network("0.0.0.0/0"): IPv4Address("10.0.200.2")},
        occupants=occupants,
        begun=own or groups,
    )
    assert project.requests == requests


WITHOUT_IPV6 = replace(
    OFFERS,
    servers=frozenset({"oxide-cp-1", "oxide-worker-1"}),
    without_ipv6=frozenset({"oxide-cp-1", "oxide-worker-1"}),
)


def test_ipv6_rdns_is_rejected_for_existing_servers_without_ipv6() -> None:
    config = _config({"network.rdns": "{name}.example.com"}, WITHOUT_IPV6)
    recorded = ValidatedProps(history=first_history(_config({}, WITHOUT_IPV6)))

    (problem,) = need_refusals(recorded, ValidatedProps(unmet_needs=unmet_needs(config)))

    assert (
        "oxide:network.ipv6: true does not add IPv6 to the existing servers oxide-cp-1, oxide-worker-1,"
        in problem
    )


@pytest.mark.parametrize(
    "values",
    [
        {},
        {"network.rdns": "{name}.example.com", "network.ipv6": "false"},
    ],
)
def test_servers_without_ipv6_are_accepted_if_rdns_or_ipv6_is_off(
    values: Mapping[str, Any],
) -> None:
    assert _config(values, WITHOUT_IPV6).network.rdns == values.get("network.rdns")


def test_a_setting_rejected_for_new_clusters_only_warns_on_an_existing_one() -> None:
    """
    Its last release accepted them. New values are rejected by the resource that knows the cluster's
    state.
    """
    values = {"talos.patches.workers": ["machine: {nodeLabels: {node-role.kubernetes.io/db: ''}}"]}
    with_servers = replace(OFFERS, servers=frozenset({"oxide-cp-1"}))

    (refused,) = _problems(values)
    for lookup_result in (with_servers, APIException(503, "planted", None)):
        assert refused in _config(values, lookup_result).warnings


def test_every_order_of_a_type_that_is_listed_as_unavailable_gets_a_warning() -> None:
    def problems(workers: int, existing: int) -> Any:
        names = {"oxide-cp-1", *(f"oxide-worker-{index + 1}" for index in range(existing))}
        offers = replace(STOCK, servers=frozenset(names))
        return _config({"controlPlanes": 1, "workers": workers}, offers).warned_of

    history = fingerprints(problems(workers=2, existing=1))

    (warning,) = judge(problems(workers=3, existing=2), history).warnings
    assert "listed as unavailable" in warning.reason
    assert judge(problems(workers=2, existing=2), history).warnings == []
