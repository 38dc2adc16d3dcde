"""The checks that a destroy runs before it deletes anything."""

import itertools
import json
from types import SimpleNamespace
from typing import Any

import pytest
from hcloud import APIException
from requests import ConnectTimeout

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.cluster.state import stack_objects
from oxide_components.errors import OxideError
from oxide_components.provider.teardown import destroy_guard
from oxide_components.provider.teardown.destroy_guard import DestroyGuardLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle
from tests.support.fakes.pulumi.engine_command import set_engine_command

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


def hetzner_object(name: str, *, protected: bool = False, **fields: Any) -> Any:
    """An object of the cluster. Hetzner has no protection for firewalls and placement groups."""
    attributes = {
        "id": next(_ids),
        "name": name,
        "labels": {"cluster": "demo"},
        "targets": [],
        **fields,
    }
    if not fields.keys() & {"applied_to", "servers"}:
        attributes["protection"] = {"delete": protected}
    return SimpleNamespace(**{"status": "starting", **attributes})


def attached_at(address: str, network: int = 7) -> list[Any]:
    """A network attachment."""
    return [SimpleNamespace(network=SimpleNamespace(id=network), ip=address)]


def server(name: str, *, protected: bool = False, address: str = "10.0.1.7", **labels: str) -> Any:
    """A server in the cluster's network."""
    return hetzner_object(
        name, protected=protected, labels=labels, private_net=attached_at(address)
    )


def refusal(
    monkeypatch: pytest.MonkeyPatch,
    *servers: Any,
    props: dict[str, Any] = PROPS,
    network: Any = None,
    **others: list[Any],
) -> str:
    """The guard's error for these Hetzner objects, or "" if it allows the destroy."""

    def listed(objects: list[Any]) -> Any:
        def get_all(*, label_selector: str = "") -> list[Any]:
            return [
                candidate
                for candidate in objects
                if not label_selector or "cluster" in candidate.labels
            ]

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


def test_one_error_lists_every_server_that_blocks_the_destroy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    error = refusal(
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

    assert error.startswith(
        "the cluster has nodes that this stack does not manage: demo-batch-1 demo-old-1."
    )
    assert "Nothing was deleted" in error
    assert "`hcloud server delete demo-batch-1 demo-old-1`" in error
    assert "`hcloud server detach-from-network bastion --network 7`" in error
    assert "`hcloud server disable-protection demo-worker-1 delete rebuild`" in error
    assert "demo-cp-1" not in error
    assert "demo-worker-2" not in error
    assert "neighbour" not in error


def test_a_whole_or_partly_deleted_cluster_can_be_destroyed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    autoscaled = {"cluster": "demo", "hcloud/node-group": "demo-burst-1a2b"}
    assert not refusal(monkeypatch, server("demo-cp-1", **NODE), server("burst", **autoscaled))
    # Once all the stack's own servers are deleted, the owner of the others cannot be determined.
    assert not refusal(monkeypatch, server("demo-worker-1", cluster="demo"))
    assert not refusal(monkeypatch, network=hetzner_object("demo"))


def test_a_token_that_sees_nothing_does_not_empty_the_state(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert "the token may belong to a different project" in refusal(monkeypatch)

    monkeypatch.setattr(hetzner_api, "lookup_client", hetzner_api.client)
    refreshed = DictLifeCycle(DestroyGuardLifeCycle()).read("demo", PROPS).outs
    assert not refusal(monkeypatch, props=refreshed)


def test_protected_networks_load_balancers_and_ips_block_the_destroy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    error = refusal(
        monkeypatch,
        server("demo-cp-1", **NODE),
        network=hetzner_object("demo", protected=True),
        load_balancers=[
            hetzner_object("demo-api", protected=True, private_net=attached_at("10.0.0.9"))
        ],
        primary_ips=[hetzner_object("demo-cp-1-ipv4", protected=True, assignee_id=None)],
    )
    assert "network demo, load balancer demo-api, primary IP demo-cp-1-ipv4: protected" in error
    for command in (
        "hcloud network disable-protection demo delete",
        "hcloud load-balancer disable-protection demo-api delete",
        "hcloud primary-ip disable-protection demo-cp-1-ipv4 delete",
    ):
        assert command in error


def test_objects_in_other_subnets_block_a_destroy_only_in_an_owned_network(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    shared = hetzner_object("shared", protected=True, labels={})
    far = {"labels": {}, "private_net": attached_at("10.0.3.9")}
    nodes = server("demo-cp-1", **NODE)
    outside = server("neighbour", address="10.0.3.7")
    balancers = [hetzner_object("far", **far)]
    assert not refusal(monkeypatch, nodes, outside, network=shared, load_balancers=balancers)
    # Deleting the network would also delete its other subnets.
    own = {**PROPS, "own_network": True}
    error = refusal(
        monkeypatch, nodes, outside, props=own, network=shared, load_balancers=balancers
    )
    assert "`hcloud server detach-from-network neighbour --network 7`" in error
    assert "`hcloud load-balancer detach-from-network far --network 7`" in error


def test_a_protected_ip_of_another_stacks_pool_does_not_block_the_destroy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    batch = {"cluster": "demo", "pool": "batch"}
    pool_ips = [hetzner_object("demo-batch-1-ipv4", protected=True, labels=batch, assignee_id=None)]

    assert not refusal(monkeypatch, server("demo-cp-1", **NODE), primary_ips=pool_ips)


def test_a_services_load_balancer_in_another_subnet_blocks_the_destroy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    labels = {"hcloud-ccm/service-uid": "1"}
    private_net = attached_at("10.0.3.9")
    error = refusal(
        monkeypatch,
        server("demo-cp-1", **NODE),
        network=hetzner_object("demo"),
        load_balancers=[hetzner_object("far", labels=labels, private_net=private_net)],
    )

    assert "`hcloud load-balancer detach-from-network far --network 7`" in error


def test_only_foreign_load_balancers_in_the_clusters_subnets_block_the_destroy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """
    For 20 minutes, Hetzner rejects the deletion of a network that still has a user's load balancer.
    """
    private_net = attached_at("10.0.1.9")
    error = refusal(
        monkeypatch,
        server("demo-cp-1", **NODE),
        load_balancers=[
            hetzner_object("front", labels={}, private_net=private_net),
            hetzner_object(
                "of-a-service", labels={"hcloud-ccm/service-uid": "1"}, private_net=private_net
            ),
            hetzner_object("demo-api", private_net=private_net),
        ],
    )
    assert "`hcloud load-balancer detach-from-network front --network 7`" in error
    assert "of-a-service" not in error
    assert "demo-api" not in error


def test_objects_in_use_by_foreign_servers_block_the_destroy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node = server("demo-cp-1", **NODE)
    shop = hetzner_object("shop", labels={}, private_net=[])

    def applied(hetzner_server: Any) -> Any:
        return SimpleNamespace(server=hetzner_server, applied_to_resources=None)

    by_label = SimpleNamespace(
        server=None,
        label_selector=SimpleNamespace(selector="team=web"),
        applied_to_resources=[SimpleNamespace(server=shop)],
    )
    volumes = [
        hetzner_object("pvc-1", server=shop),
        hetzner_object("pvc-2", server=node),
        # It is kept.
        hetzner_object("pvc-3", server=shop, protected=True),
    ]
    used: dict[str, Any] = {
        "primary_ips": [hetzner_object("demo-cp-1-ipv4", assignee_id=shop.id)],
        "firewalls": [hetzner_object("demo-worker", applied_to=[applied(node), by_label])],
        "placement_groups": [hetzner_object("demo-cp-1", servers=[node.id, shop.id])],
        "volumes": volumes,
    }
    error = refusal(monkeypatch, node, shop, **used)
    for kind in ("primary IP demo-cp-1-ipv4", "firewall demo-worker", "placement group demo-cp-1"):
        assert f"{kind}: still in use by shop" in error
    # Volumes are kept.
    assert "pvc" not in error

    error = refusal(monkeypatch, node, shop, props={**PROPS, "delete_volumes": True}, **used)
    assert "volume pvc-1: still in use by shop" in error
    assert "pvc-2" not in error
    assert "pvc-3" not in error


def test_a_protected_server_without_a_network_blocks_the_destroy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Its creation has failed half-way."""
    detached = hetzner_object("demo-worker-1", protected=True, labels=NODE, private_net=[])
    assert "demo-worker-1: protected" in refusal(monkeypatch, server("demo-cp-1", **NODE), detached)


def test_a_refresh_reports_why_a_destroy_would_be_rejected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    messages: list[str] = []
    monkeypatch.setattr(destroy_guard, "log_info", lambda _urn, text: messages.append(text))
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda account: hetzner_api.client(account))
    assert refusal(monkeypatch, server("bastion"), server("demo-cp-1", **NODE))
    assert DictLifeCycle(DestroyGuardLifeCycle()).read("demo", PROPS).outs == PROPS
    (line,) = messages
    assert line.startswith("a destroy would be refused: server bastion")

    def fail(*_: object) -> Any:
        raise OxideError("no token")

    monkeypatch.setattr(hetzner_api, "lookup_client", fail)
    assert DictLifeCycle(DestroyGuardLifeCycle()).read("demo", PROPS).outs == PROPS


def test_a_destroy_deletes_nothing_while_hetzner_is_unreachable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def time_out() -> Any:
        raise ConnectTimeout("timed out")

    hetzner = SimpleNamespace(networks=SimpleNamespace(get_by_id=lambda _id: time_out()))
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


def test_a_starting_autoscaled_server_does_not_block_its_firewalls_deletion(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A new server is attached to its network last."""
    labels = {"cluster": "demo", "pool": "burst", "hcloud/node-group": "demo-burst-1a2b"}
    new = hetzner_object("demo-burst-1a2b-6f0c", labels=labels, private_net=[])
    target = SimpleNamespace(server=new, applied_to_resources=None)
    firewall = hetzner_object("demo-worker", applied_to=[target])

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


def declared(hetzner_server, **options):
    return {"type": "hcloud:index/server:Server", "id": str(hetzner_server.id), **options}


@pytest.mark.parametrize("command", ["up", "destroy --target urn --target-dependents"])
def test_a_server_that_a_partial_run_keeps_blocks_the_destroy(monkeypatch, state, command):
    bastion = server("bastion")
    verb, *options = command.split()
    state(declared(bastion), verb=verb, options=("-sorg/prod", *options))

    error = refusal(monkeypatch, server("demo-cp-1", **NODE), bastion)

    assert "server bastion does not" in error
    # That command would delete the whole stack.
    assert "`pulumi destroy`" not in error


def test_a_server_that_depends_on_the_target_does_not_block_the_destroy(monkeypatch, state):
    bastion = server("bastion")
    state(declared(bastion, dependencies=["urn"]), options=("-sorg/prod", "--target=urn"))

    assert refusal(monkeypatch, server("demo-cp-1", **NODE), bastion) == ""


def test_a_refresh_forecasts_a_destroy_of_the_whole_stack(monkeypatch, state):
    messages: list[str] = []
    monkeypatch.setattr(destroy_guard, "log_info", lambda _urn, text: messages.append(text))
    bastion = server("bastion")
    state(declared(bastion), verb="refresh")
    refusal(monkeypatch, server("demo-cp-1", **NODE), bastion, server("stranger"))
    monkeypatch.setattr(hetzner_api, "lookup_client", hetzner_api.client)

    DictLifeCycle(DestroyGuardLifeCycle()).read("demo", PROPS)

    (line,) = messages
    assert "server stranger" in line


@pytest.mark.parametrize("option", ["--exclude=**bastion", "-x**bastion", "--exclude-protected"])
def test_a_server_that_the_destroy_excludes_blocks_it(monkeypatch, state, option):
    bastion = server("bastion")
    gateway = server("gateway")
    kept = declared(bastion, urn="bastion", protect=True)
    state(kept, declared(gateway), options=("--stack", "org/prod", option))

    error = refusal(monkeypatch, server("demo-cp-1", **NODE), bastion, gateway)

    assert "bastion" in error
    assert "gateway" not in error


@pytest.mark.parametrize(
    "options", [("--stack", "org/prod"), ("-s", "org/prod"), ("--stack=org/prod",), ("-sorg/prod",)]
)
def test_objects_that_the_same_destroy_deletes_do_not_block_it(monkeypatch, state, options):
    node = server("demo-cp-1", **NODE)
    bastion = server("bastion")
    database = server("database")
    outside = hetzner_object("outside", labels={}, private_net=[])
    front = hetzner_object("front", labels={}, private_net=attached_at("10.0.1.9"))
    applied = [SimpleNamespace(server=outside, applied_to_resources=None)]
    state(
        declared(bastion),
        declared(outside),
        {"type": "hcloud:index/serverNetwork:ServerNetwork", "outputs": {"serverId": database.id}},
        {"type": "hcloud:index/loadBalancer:LoadBalancer", "id": str(front.id)},
        options=options,
    )
    servers = (node, bastion, database, outside)
    others = {
        "load_balancers": [front],
        "firewalls": [hetzner_object("demo-worker", applied_to=applied)],
    }

    assert refusal(monkeypatch, *servers, **others) == ""

    error = refusal(monkeypatch, *servers, server("stranger"), **others)
    assert "server stranger does not belong" in error
    assert "bastion" not in error


@pytest.mark.parametrize("reason", ["external", "retainOnDelete", "protected", "stack", "error"])
def test_a_declared_server_that_may_stay_blocks_the_destroy(monkeypatch, state, reason):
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
