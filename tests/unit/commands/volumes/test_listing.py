"""`oxide volumes` lists the cluster's volumes, and changes nothing."""

import json

import pytest

from tests.support.fakes.kubernetes.shop import FIRST, SECOND


@pytest.fixture
def listing(demo, volumes):
    yield lambda *flags: json.loads(volumes("--json", *flags).output)
    assert demo.kubernetes.writes == []
    assert not [request for request in demo.requests() if request.startswith("DELETE /volumes")]


def _states(data):
    return {volume["name"].removeprefix("pvc-"): volume["state"] for volume in data["volumes"]}


def test_each_volume_has_its_state_and_only_unused_ones_are_summed(shop, released, listing):
    shop.bound_volume("bound", on=FIRST)
    released("released", "logs")
    shop.volume("orphan", **{"pvc-name": "cache"})
    shop.pv(shop.volume("reserved", **{"pvc-name": "new"}), "Available", claim="new")
    released("attached", "copy", on=SECOND)
    released("protected", "vault").change_protection(delete=True).wait_until_finished()
    shop.volume("kept", **{"pvc-name": None})
    shop.volume("earlier", network="1")
    shop.volume("neighbour", cluster="staging")

    data = listing()

    same = ("bound", "released", "reserved", "attached", "protected", "kept")
    expected = {name: name for name in same} | {"orphan": "without PV", "earlier": "foreign"}
    assert _states(data) == expected
    unused = [volume for volume in data["volumes"] if volume["is_unused"]]
    assert [volume["pvc"] for volume in unused] == ["shop/cache", "shop/logs"]
    price = sum(volume["monthly_price"] for volume in unused)
    assert data["unused"] == {"count": 2, "size_gb": 40, "monthly_price": pytest.approx(price)}
    assert price > 0


def test_the_table_has_the_values_of_the_json(released, volumes, listing):
    volume = released()
    price = f"{listing()['unused']['monthly_price']:.2f}"

    result = volumes()

    row = result.output.splitlines()[1].split()
    assert (result.code, row[:6]) == (0, [str(volume.id), "shop/db", "released", "20", "GB", price])
    assert f"Unused: 1 volume, 20 GB, {price} EUR" in result.output
    assert volumes("list").output == result.output


def test_the_advice_names_the_selected_stack_and_cluster(released, volumes):
    released()

    output = volumes("--stack=prod", "--cluster=demo").output

    assert "oxide volumes --stack prod --cluster demo delete ID" in output


@pytest.mark.parametrize("outage", ["no API", "no servers"])
def test_without_the_cluster_the_use_is_unknown(demo, shop, released, volumes, listing, outage):
    shop.bound_volume("bound")
    released()
    if outage == "no API":
        demo.close_firewall()
    else:
        for server in demo.cloud.servers.get_all():
            server.delete().wait_until_finished()

    data = listing()
    result = volumes()

    assert _states(data) == {"bound": "unknown", "old": "unknown"}
    assert [volume["pvc"] for volume in data["volumes"]] == ["shop/db"] * 2
    assert (data["unused"], data["total"]["size_gb"], result.code) == (None, 40, 0)
    assert "Unused: unknown" in result.output
    assert "volumes delete" not in result.output


@pytest.mark.usefixtures("shop")
def test_an_empty_project_is_not_taken_for_a_cluster_without_volumes(demo, volumes):
    assert "has no volumes" in volumes().output
    for server in demo.cloud.servers.get_all():
        server.delete().wait_until_finished()

    result = volumes()

    assert (result.code, result.output) == (1, "")
    assert "hcloud:token" in result.errors


def test_a_failed_listing_is_an_error_but_a_missing_price_is_not(demo, released, volumes, listing):
    released()
    demo.fault(kind="error", path="/pricing", status=403, code="forbidden", count=0)
    assert listing()["unused"] == {"count": 1, "size_gb": 20, "monthly_price": None}
    assert volumes().code == 0

    demo.fault(kind="error", path="/volumes", status=403, code="forbidden", count=0)
    assert (volumes().code, volumes().output) == (1, "")


def test_during_a_restore_no_deletion_is_suggested(demo, released, volumes):
    released()
    demo.record_restore()

    output = volumes().output

    assert "restore" in output
    assert "volumes delete" not in output


def test_after_a_destroy_the_error_says_how_to_see_the_kept_volumes(demo, volumes):
    demo.resources.clear()
    demo.outputs.clear()

    result = volumes()

    assert result.code == 1
    assert "`hcloud volume list" in result.errors


def test_a_stack_with_two_clusters_needs_the_flag(demo, shop, released, volumes, listing):
    released()
    neighbour = shop.volume("neighbour", cluster="staging")
    for kind in ("ClusterIdentity", "ApiGate", "CloudCleanup"):
        values = {**demo.resource("ApiGate", "api")["inputs"], "cluster_name": "staging"}
        demo.record(kind, "staging", **values, network_id=str(shop.network.id), subnets=[])
        demo.resources[-1]["parent"] = "staging"
    demo.outputs = {name: {**demo.outputs, "join": {"name": name}} for name in ("demo", "staging")}

    assert (volumes().code, "--cluster" in volumes().errors) == (1, True)
    assert _states(listing("--cluster=demo")) == {"old": "released"}
    assert _states(listing("--cluster=staging")) == {"neighbour": "unknown"}
    assert volumes("delete", neighbour.id, "--cluster=demo", "--yes").code == 1


@pytest.mark.parametrize(
    "arguments",
    [
        ["delete"],
        ["delete", "--yes"],
        ["delete", "1", "--json"],
        ["delete", "pvc-1"],
        ["list", "1"],
        ["--yes"],
        ["1"],
    ],
)
def test_arguments_of_the_other_action_are_rejected(volumes, arguments):
    assert volumes(*arguments).code == 2
