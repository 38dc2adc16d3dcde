"""The checks that a destroy runs before it deletes anything."""

import itertools
import json
from types import SimpleNamespace
from typing import Any

import pytest
from hcloud import APIException
from requests import ConnectTimeout

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.errors import OxideError
from oxide_components.provider.teardown import destroy_guard, stack_objects
from oxide_components.provider.teardown.destroy_guard import DestroyGuardLifeCycle
from tests.support.dict_life_cycle import DictLifeCycle
from tests.support.engine_command import set_engine_command

PROPS: dict[str, Any] = {
    "cluster_name": "demo",
    "network_id": "7",
    "subnets": ["10.0.0.0/24", "10.0.1.0/24"],
    "pools": ["cp", "worker"],
    "stack": "oxide.dev",
    "urn": "urn",
}
NODE = {"cluster": "demo", "stack": "oxide.dev"}


_ids = itertools.count(1)


def thing(name: str, *, protected: bool = False, **fields: Any) -> Any:
    """An object of the cluster. Hetzner has no protection for firewalls and placement groups."""
    made = {"id": next(_ids), "name": name, "labels": {"cluster": "demo"}, "targets": [], **fields}
    if not fields.keys() & {"applied_to", "servers"}:
        made["protection"] = {"delete": protected}
    return SimpleNamespace(**{"status": "starting", **made})


def inside(address: str, network: int = 7) -> list[Any]:
    """A network attachment."""
    return [SimpleNamespace(network=SimpleNamespace(id=network), ip=address)]


def server(name: str, *, protected: bool = False, address: str = "10.0.1.7", **labels: str) -> Any:
    """A server in the cluster's network."""
    return thing(name, protected=protected, labels=labels, private_net=inside(address))


def refusal(
    monkeypatch: pytest.MonkeyPatch,
    *servers: Any,
    props: dict[str, Any] = PROPS,
    network: Any = None,
    **others: list[Any],
) -> str:
    """The guard's error for these Hetzner objects, or "" if it allows the destroy."""

    def listed(found: list[Any]) -> Any:
        def get_all(*, label_selector: str = "") -> list[Any]:
            return [one for one in found if not label_selector or "cluster" in one.labels]

        return SimpleNamespace(get_all=get_all)

    def by_id(network_id: int) -> Any:
        if network is None:
            raise APIException("not_found", f"no network {network_id}", {})
        return network

    kinds = ("primary_ips", "firewalls", "placement_groups", "load_balancers", "volumes")
    lists = {kind: listed(others.get(kind, [])) for kind in kinds}
    networks = SimpleNamespace(get_by_id=by_id, get_all=lambda: [network] if network else [])
    hetzner = SimpleNamespace(servers=listed(list(servers)), networks=networks, **lists)
    monkeypatch.setattr(hetzner_api, "client", lambda *_: hetzner)
    try:
        DictLifeCycle(DestroyGuardLifeCycle()).delete("demo", props)
    except OxideError as error:
        return str(error)
    return ""


def test_everything_in_the_way_is_named_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    said = refusal(
        monkeypatch,
        server("demo-cp-1", **NODE),
        server("demo-worker-1", protected=True, **NODE),
        # A user has removed its label.
        server("demo-worker-2", cluster="demo", pool="worker"),
        server("demo-batch-1", cluster="demo", stack="batch.prod"),
        server("demo-old-1", protected=True, cluster="demo"),
        server("bastion"),
        server("neighbour", address="10.0.3.7"),
    )

    assert said.startswith(
        "the cluster has nodes that this stack does not manage: demo-batch-1 demo-old-1."
    )
    assert "Nothing was deleted" in said
    assert "`hcloud server delete demo-batch-1 demo-old-1`" in said
    assert "`hcloud server detach-from-network bastion --network 7`" in said
    assert "`hcloud server disable-protection demo-worker-1 delete rebuild`" in said
    assert "demo-cp-1" not in said
    assert "demo-worker-2" not in said
    assert "neighbour" not in said


def test_a_cluster_of_its_own_goes_whole_or_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    autoscaled = {"cluster": "demo", "hcloud/node-group": "demo-burst-1a2b"}
    assert not refusal(monkeypatch, server("demo-cp-1", **NODE), server("burst", **autoscaled))
    # Once all the stack's own servers are deleted, the owner of the others cannot be determined.
    assert not refusal(monkeypatch, server("demo-worker-1", cluster="demo"))
    assert not refusal(monkeypatch, network=thing("demo"))


def test_a_token_that_sees_nothing_does_not_empty_the_state(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert "the token may belong to a different project" in refusal(monkeypatch)

    monkeypatch.setattr(hetzner_api, "lookup_client", hetzner_api.client)
    refreshed = DictLifeCycle(DestroyGuardLifeCycle()).read("demo", PROPS).outs
    assert not refusal(monkeypatch, props=refreshed)


def test_all_that_is_protected_and_goes_is_asked_before_the_first_server_is_gone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    said = refusal(
        monkeypatch,
        server("demo-cp-1", **NODE),
        network=thing("demo", protected=True),
        load_balancers=[thing("demo-api", protected=True, private_net=inside("10.0.0.9"))],
        primary_ips=[thing("demo-cp-1-ipv4", protected=True, assignee_id=None)],
    )
    assert "network demo, load balancer demo-api, primary IP demo-cp-1-ipv4: protected" in said
    for command in (
        "hcloud network disable-protection demo delete",
        "hcloud load-balancer disable-protection demo-api delete",
        "hcloud primary-ip disable-protection demo-cp-1-ipv4 delete",
    ):
        assert command in said


def test_a_network_of_others_stays_with_all_that_is_outside_the_clusters_subnets(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    shared = thing("shared", protected=True, labels={})
    far = {"labels": {}, "private_net": inside("10.0.3.9")}
    nodes = server("demo-cp-1", **NODE)
    outside = server("neighbour", address="10.0.3.7")
    balancers = [thing("far", **far)]
    assert not refusal(monkeypatch, nodes, outside, network=shared, load_balancers=balancers)
    # Deleting the network would also delete its other subnets.
    own = {**PROPS, "own_network": True}
    said = refusal(monkeypatch, nodes, outside, props=own, network=shared, load_balancers=balancers)
    assert "`hcloud server detach-from-network neighbour --network 7`" in said
    assert "`hcloud load-balancer detach-from-network far --network 7`" in said


def test_what_another_stack_has_for_its_pool_is_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    batch = {"cluster": "demo", "pool": "batch"}
    theirs = [thing("demo-batch-1-ipv4", protected=True, labels=batch, assignee_id=None)]

    assert not refusal(monkeypatch, server("demo-cp-1", **NODE), primary_ips=theirs)


def test_a_services_load_balancer_outside_of_the_clusters_subnets_goes_with_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    labels = {"hcloud-ccm/service-uid": "1"}
    place = inside("10.0.3.9")
    said = refusal(
        monkeypatch,
        server("demo-cp-1", **NODE),
        network=thing("demo"),
        load_balancers=[thing("far", labels=labels, private_net=place)],
    )

    assert "`hcloud load-balancer detach-from-network far --network 7`" in said


def test_load_balancers_in_the_clusters_subnets_are_told_apart(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """
    For 20 minutes, Hetzner rejects the deletion of a network that still has a user's load balancer.
    """
    place = inside("10.0.1.9")
    said = refusal(
        monkeypatch,
        server("demo-cp-1", **NODE),
        load_balancers=[
            thing("front", labels={}, private_net=place),
            thing("of-a-service", labels={"hcloud-ccm/service-uid": "1"}, private_net=place),
            thing("demo-api", private_net=place),
        ],
    )
    assert "`hcloud load-balancer detach-from-network front --network 7`" in said
    assert "of-a-service" not in said
    assert "demo-api" not in said


def test_what_servers_of_others_use_is_not_taken_from_them(monkeypatch: pytest.MonkeyPatch) -> None:
    node = server("demo-cp-1", **NODE)
    shop = thing("shop", labels={}, private_net=[])

    def applied(one: Any) -> Any:
        return SimpleNamespace(server=one, applied_to_resources=None)

    by_label = SimpleNamespace(
        server=None,
        label_selector=SimpleNamespace(selector="team=web"),
        applied_to_resources=[SimpleNamespace(server=shop)],
    )
    volumes = [
        thing("pvc-1", server=shop),
        thing("pvc-2", server=node),
        # It is kept.
        thing("pvc-3", server=shop, protected=True),
    ]
    used: dict[str, Any] = {
        "primary_ips": [thing("demo-cp-1-ipv4", assignee_id=shop.id)],
        "firewalls": [thing("demo-worker", applied_to=[applied(node), by_label])],
        "placement_groups": [thing("demo-cp-1", servers=[node.id, shop.id])],
        "volumes": volumes,
    }
    said = refusal(monkeypatch, node, shop, **used)
    for kind in ("primary IP demo-cp-1-ipv4", "firewall demo-worker", "placement group demo-cp-1"):
        assert f"{kind}: still in use by shop" in said
    # Volumes are kept.
    assert "pvc" not in said

    said = refusal(monkeypatch, node, shop, props={**PROPS, "delete_volumes": True}, **used)
    assert "volume pvc-1: still in use by shop" in said
    assert "pvc-2" not in said
    assert "pvc-3" not in said


def test_a_protected_server_in_no_network_is_seen(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its creation has failed half-way."""
    lost = thing("demo-worker-1", protected=True, labels=NODE, private_net=[])
    assert "demo-worker-1: protected" in refusal(monkeypatch, server("demo-cp-1", **NODE), lost)


def test_a_refresh_tells_what_a_destroy_would_be_rejected_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    said: list[str] = []
    monkeypatch.setattr(destroy_guard, "log_info", lambda _urn, text: said.append(text))
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda account: hetzner_api.client(account))
    assert refusal(monkeypatch, server("bastion"), server("demo-cp-1", **NODE))
    assert DictLifeCycle(DestroyGuardLifeCycle()).read("demo", PROPS).outs == PROPS
    (line,) = said
    assert line.startswith("a destroy would be refused: server bastion")

    def fail(*_: object) -> Any:
        raise OxideError("no token")

    monkeypatch.setattr(hetzner_api, "lookup_client", fail)
    assert DictLifeCycle(DestroyGuardLifeCycle()).read("demo", PROPS).outs == PROPS


def test_a_silent_hetzner_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    def silent() -> Any:
        raise ConnectTimeout("timed out")

    hetzner = SimpleNamespace(networks=SimpleNamespace(get_by_id=lambda _id: silent()))
    monkeypatch.setattr(hetzner_api, "client", lambda *_: hetzner)
    with pytest.raises(OxideError, match=r"Nothing was deleted, because.*timed out"):
        DictLifeCycle(DestroyGuardLifeCycle()).delete("demo", PROPS)


def test_a_rejected_token_is_named_as_the_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    def rejected(_id: int) -> Any:
        raise APIException("unauthorized", "unable to authenticate", None)

    hetzner = SimpleNamespace(networks=SimpleNamespace(get_by_id=rejected))
    monkeypatch.setattr(hetzner_api, "client", lambda *_: hetzner)
    with pytest.raises(OxideError, match=r"unable to authenticate.*hcloud:token"):
        DictLifeCycle(DestroyGuardLifeCycle()).delete("demo", PROPS)


def test_a_server_that_the_autoscaler_is_just_making_goes_with_its_firewall(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A new server is attached to its network last."""
    labels = {"cluster": "demo", "pool": "burst", "hcloud/node-group": "demo-burst-1a2b"}
    new = thing("demo-burst-1a2b-6f0c", labels=labels, private_net=[])
    target = SimpleNamespace(server=new, applied_to_resources=None)
    firewall = thing("demo-worker", applied_to=[target])

    assert refusal(monkeypatch, new, firewalls=[firewall]) == ""


@pytest.fixture
def state(monkeypatch, tmp_path):
    """Writes the state that `pulumi stack export --stack org/prod` prints."""
    pulumi = tmp_path / "pulumi"
    pulumi.write_text(
        '#!/bin/sh\ncase "$*" in "stack export"*org/prod) cat "$0.json";; *) exit 1;; esac\n'
    )
    pulumi.chmod(0o755)

    def write(*resources, options=("--stack", "org/prod"), guard="urn", verb="destroy"):
        set_engine_command(monkeypatch, [str(pulumi), verb, *options, "--yes"])
        entries = [{"urn": guard, "type": "oxide:index:DestroyGuard"}]
        entries += [{"urn": f"urn-{n}", **resource} for n, resource in enumerate(resources)]
        (tmp_path / "pulumi.json").write_text(json.dumps({"deployment": {"resources": entries}}))

    return write


def declared(one, **options):
    return {"type": "hcloud:index/server:Server", "id": str(one.id), **options}


@pytest.mark.parametrize("command", ["up", "destroy --target urn --target-dependents"])
def test_a_server_that_a_partial_run_keeps_is_an_obstacle(monkeypatch, state, command):
    bastion = server("bastion")
    verb, *options = command.split()
    state(declared(bastion), verb=verb, options=("-sorg/prod", *options))

    said = refusal(monkeypatch, server("demo-cp-1", **NODE), bastion)

    assert "server bastion does not" in said
    # That command would delete the whole stack.
    assert "`pulumi destroy`" not in said


def test_a_server_that_depends_on_the_target_is_no_obstacle(monkeypatch, state):
    bastion = server("bastion")
    state(declared(bastion, dependencies=["urn"]), options=("-sorg/prod", "--target=urn"))

    assert refusal(monkeypatch, server("demo-cp-1", **NODE), bastion) == ""


def test_a_refresh_forecasts_a_destroy_of_the_whole_stack(monkeypatch, state):
    said: list[str] = []
    monkeypatch.setattr(destroy_guard, "log_info", lambda _urn, text: said.append(text))
    bastion = server("bastion")
    state(declared(bastion), verb="refresh")
    refusal(monkeypatch, server("demo-cp-1", **NODE), bastion, server("stranger"))
    monkeypatch.setattr(hetzner_api, "lookup_client", hetzner_api.client)

    DictLifeCycle(DestroyGuardLifeCycle()).read("demo", PROPS)

    (line,) = said
    assert "server stranger" in line


@pytest.mark.parametrize("option", ["--exclude=**bastion", "-x**bastion", "--exclude-protected"])
def test_a_server_that_the_destroy_may_exclude_is_an_obstacle(monkeypatch, state, option):
    bastion = server("bastion")
    state(declared(bastion), options=("--stack", "org/prod", option))

    assert "bastion" in refusal(monkeypatch, server("demo-cp-1", **NODE), bastion)


@pytest.mark.parametrize(
    "options", [("--stack", "org/prod"), ("-s", "org/prod"), ("--stack=org/prod",), ("-sorg/prod",)]
)
def test_what_the_same_destroy_removes_is_no_obstacle(monkeypatch, state, options):
    node = server("demo-cp-1", **NODE)
    bastion = server("bastion")
    database = server("database")
    outside = thing("outside", labels={}, private_net=[])
    front = thing("front", labels={}, private_net=inside("10.0.1.9"))
    applied = [SimpleNamespace(server=outside, applied_to_resources=None)]
    state(
        declared(bastion),
        declared(outside),
        {"type": "hcloud:index/serverNetwork:ServerNetwork", "outputs": {"serverId": database.id}},
        {"type": "hcloud:index/loadBalancer:LoadBalancer", "id": str(front.id)},
        options=options,
    )
    servers = (node, bastion, database, outside)
    others = {"load_balancers": [front], "firewalls": [thing("demo-worker", applied_to=applied)]}

    assert refusal(monkeypatch, *servers, **others) == ""

    said = refusal(monkeypatch, *servers, server("stranger"), **others)
    assert "server stranger does not belong" in said
    assert "bastion" not in said


@pytest.mark.parametrize("reason", ["external", "retainOnDelete", "protected", "stack", "error"])
def test_a_declared_server_that_may_stay_is_an_obstacle(monkeypatch, state, reason):
    bastion = server("bastion", protected=reason == "protected")
    state(
        declared(bastion, **{reason: True}),
        guard="another stack's" if reason == "stack" else "urn",
        options=("--stack", "unknown" if reason == "error" else "org/prod"),
    )

    assert "server bastion does not" in refusal(monkeypatch, server("demo-cp-1", **NODE), bastion)


@pytest.mark.parametrize("fault", [{"verb": "unknown"}, {"options": ("--stack", "unknown")}])
def test_without_the_command_or_the_state_no_check_is_waived(monkeypatch, state, fault):
    bastion = server("bastion")
    identity = {"type": "oxide:index:ClusterIdentity", "inputs": {"cluster_name": "demo"}}
    state(declared(bastion), identity)
    assert stack_objects.destroys_cluster("urn", "demo")

    state(declared(bastion), identity, **fault)

    assert not stack_objects.destroys_cluster("urn", "demo")
    assert "server bastion does not" in refusal(monkeypatch, server("demo-cp-1", **NODE), bastion)
