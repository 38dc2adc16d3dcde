"""`oxide diagnose` compares the volumes and load balancers in Kubernetes with those at Hetzner."""

import re

import pytest
from hcloud.load_balancers import LoadBalancerTarget

from tests.support.fakes.kubernetes.shop import DRIVER, FIRST, NAME, SECOND, Shop
from tests.support.fakes.kubernetes.stored_objects import ATTACHMENTS

UNLABELLED = {"cluster": None, "network": None}


@pytest.fixture
def shop(demo):
    yield Shop(demo)
    assert demo.kubernetes.writes == []


def _only_finding(demo):
    ((subject, text),) = demo.findings().items()
    return f"{subject}: {text}"


def _commands(text):
    return re.findall("`(.*?)`", text)


def test_matching_objects_are_reported_as_checked(demo, shop):
    shop.bound_volume(on=FIRST)
    shop.attachment(FIRST)
    shop.balancer()
    shop.service("old")

    assert demo.findings() == {}
    assert "volumes and load balancers" in " ".join(demo.run("diagnose")[1].split())


def test_status_only_sums_a_volume_without_its_pv(demo, shop):
    shop.volume()

    assert [finding["subject"] for finding in demo.status()["findings"]] == ["unused volumes"]


@pytest.mark.parametrize(("holder", "attached"), [(SECOND, True), (SECOND, False), (None, True)])
def test_a_volume_that_is_not_where_its_attachment_says_is_a_problem(demo, shop, holder, attached):
    volume = shop.bound_volume(on=holder)
    shop.attachment(FIRST, attached)

    finding = _only_finding(demo)

    assert finding.startswith("PVC shop/db: problem:")
    assert _commands(finding) == ["oxide reconnect"]
    assert bool(demo.cloud.volumes.get_by_id(volume.id).server) == bool(holder)


def test_an_attached_volume_without_an_attachment_is_a_warning(demo, shop):
    shop.bound_volume(on=SECOND)

    assert re.search("warning: .*`oxide reconnect`", _only_finding(demo))


def test_the_command_has_its_flag_until_a_refresh_has_followed_the_restore(demo, shop):
    shop.bound_volume(on=SECOND)
    number = demo.record_restore()
    demo.boot(FIRST, SECOND)
    assert _commands(_only_finding(demo)) == ["oxide reconnect --after-restore"]

    demo.resource("ApiGate", "api")["outputs"]["refreshed_restores"] = number
    assert _commands(_only_finding(demo)) == ["oxide reconnect"]


def test_no_refresh_is_advised_before_a_lost_volume_is_reserved(demo, shop):
    volume = shop.volume(on=FIRST)
    del demo.kubernetes.objects["/apis/apps/v1/namespaces/kube-system/daemonsets/cilium"]
    assert _commands(demo.findings()["DaemonSet cilium"]) == [
        "oxide reconnect",
        "pulumi up --refresh",
    ]

    shop.pv(volume, "Available")
    assert _commands(demo.findings()["DaemonSet cilium"]) == ["pulumi up --refresh"]


def test_a_volume_is_taken_from_a_foreign_server_only_if_that_is_off(demo, shop):
    server = shop.foreign_server()
    shop.bound_volume(on="other")
    assert demo.findings() == {}

    shop.attachment(FIRST, attached=False)
    assert "Unmount and detach it there" in _only_finding(demo)

    server.power_off().wait_until_finished()
    assert "-> run `oxide reconnect`" in _only_finding(demo)


@pytest.mark.parametrize("holder", [None, FIRST])
@pytest.mark.parametrize(
    "state", [{"attached": False}, {"deletionTimestamp": "2027-01-01T00:00:00Z"}]
)
def test_an_attachment_in_progress_is_silent(demo, shop, holder, state):
    shop.bound_volume(on=holder)
    shop.attachment(FIRST, **state)
    shop.attachment(SECOND, attached=False)

    assert demo.findings() == {}


def test_a_node_with_another_name_than_its_server_is_silent(demo, shop):
    server = shop.foreign_server()
    shop.bound_volume(on="other")
    shop.attachment("renamed", annotations={"csi.alpha.kubernetes.io/node-id": str(server.id)})

    assert demo.findings() == {}


def test_changes_during_the_comparison_are_silent(demo, shop):
    deleted = [shop.volume("deleted"), shop.balancer("deleted")]

    def change(_method, path):
        if path == "/api/v1/services":
            shop.bound_volume(on=FIRST)
            shop.attachment(FIRST)
            for entry in deleted:
                entry.delete()
        if path == ATTACHMENTS:
            shop.volume("late")
            shop.balancer("late")

    demo.kubernetes.before_request = change

    assert demo.findings() == {}


def test_a_volume_without_a_pvc_is_a_warning_that_leaves_the_choice(demo, shop):
    volume = shop.volume()

    finding = _only_finding(demo)

    assert finding.startswith(f"volume {volume.id}: warning: was created for PVC shop/db")
    assert _commands(finding) == [
        f"oxide reconnect {volume.id}",
        f"hcloud volume remove-label {volume.id} pvc-name",
    ]
    del volume.labels["pvc-name"]
    volume.update(labels=volume.labels)
    assert demo.findings() == {}


def test_a_volume_of_the_users_own_driver_counts_only_while_it_is_on_a_node(demo, shop):
    attached = shop.volume("attached", on=FIRST, **UNLABELLED)
    detached = shop.volume("detached", **UNLABELLED)

    assert _only_finding(demo).startswith(f"volume {attached.id}: warning:")
    code, text = demo.run("diagnose")
    assert code == 0
    assert str(detached.id) in text.partition("Not checked:")[2]


def test_a_missing_storage_class_is_not_guessed(demo, shop):
    shop.volume()
    shop.claim("new", storageClassName="newer")

    assert "-> create its StorageClass" in _only_finding(demo)


def test_a_reserved_volume_is_named_until_its_pvc_exists(demo, shop):
    shop.pv(shop.volume(), "Available")

    assert "a PV reserves it" in _only_finding(demo)


def test_volumes_with_another_owner_or_purpose_are_silent(demo, shop):
    shop.volume("other-cluster", cluster="staging")
    shop.volume("namesake", network="1")
    shop.volume("unlabelled", **{"pvc-name": None})
    shop.volume("mounted", on=shop.foreign_server().name)
    demo.record("hcloud:index/volume:Volume", "imported")
    demo.resources[-1]["id"] = str(shop.volume("imported").id)
    shop.volume("being-created")
    shop.claim("being-created")

    assert demo.findings() == {}


def test_a_pvc_without_a_volume_is_a_problem(demo, shop):
    shop.bound_volume().delete()

    finding = _only_finding(demo)

    assert finding.startswith("PVC shop/db: problem:")
    assert "`kubectl -n shop delete pvc/db pod/db-0 --ignore-not-found`" in finding


def test_the_deletion_of_a_pvc_without_a_volume_includes_its_retained_pv(demo, shop):
    volume = shop.volume()
    shop.pv(volume, policy="Retain")
    shop.claim(volumeName=volume.name)
    volume.delete()

    assert "delete pvc/db pv/pvc-old " in _only_finding(demo)


def test_the_deletion_of_an_ephemeral_pvc_includes_its_pod(demo, shop):
    volume = shop.volume()
    shop.pv(volume, claim="job-scratch")
    shop.claim(name="job-scratch", volumeName=volume.name)
    shop.pod("job", "", FIRST)["spec"]["volumes"] = [{"name": "scratch", "ephemeral": {}}]
    volume.delete()

    assert "delete pvc/job-scratch pod/job " in _only_finding(demo)


def test_a_pvc_that_was_recreated_after_the_snapshot_gets_its_newer_volume(demo, shop):
    shop.bound_volume().delete()
    shop.claim(created="2020-01-01T00:00:00Z", volumeName="pvc-old")
    newer = shop.volume("new")

    findings = demo.findings()

    assert f"`oxide reconnect {newer.id}`" in findings[f"volume {newer.id}"]
    assert findings["PVC shop/db"].startswith("problem:")
    assert "kubectl" not in findings["PVC shop/db"]


def test_a_generated_name_has_to_be_set_in_the_program(demo, shop):
    shop.pv(shop.volume(), "Available")
    metadata = {"uid": "old", "annotations": {"pulumi.com/autonamed": "true"}}
    demo.record("kubernetes:core/v1:PersistentVolumeClaim", "db", metadata=metadata)

    assert "set it as metadata.name" in _only_finding(demo)


def test_only_a_retained_pv_without_a_volume_needs_deleting(demo, shop):
    for uid, policy, driver in (
        ("a", "Retain", DRIVER),
        ("b", "Delete", DRIVER),
        ("c", "Retain", "nfs"),
    ):
        volume = shop.volume(uid)
        shop.pv(volume, "Released", policy, driver)
        volume.delete()

    assert "`kubectl delete pv pvc-a " in _only_finding(demo)


def test_a_project_without_the_servers_never_leads_to_a_deletion(demo, shop):
    shop.bound_volume().delete()
    for server in demo.cloud.servers.get_all():
        server.delete().wait_until_finished()

    code, text = demo.run("diagnose")

    assert code == 1
    assert "pvc/db" not in text
    assert "volumes and load balancers" in " ".join(text.partition("Not checked:")[2].split())


def test_a_failed_listing_is_unknown(demo, shop):
    shop.bound_volume()
    demo.fault(kind="error", method="GET", path="/volumes", status=404, code="not_found", count=0)

    findings = demo.findings()

    assert findings["volumes and load balancers"].startswith("unknown:")
    assert "PVC shop/db" not in findings


def test_a_load_balancer_without_a_service_is_a_warning(demo, shop):
    balancer = shop.balancer()
    metadata = {"uid": "old", "namespace": "shop", "name": "site"}
    demo.record("kubernetes:core/v1:Service", "site", metadata=metadata)

    finding = _only_finding(demo)

    assert finding.startswith(f"load balancer {balancer.id}: warning: its Service shop/site")
    assert balancer.public_net.ipv4.ip in finding
    assert f"`{NAME}: old`" in finding


def test_no_service_is_guessed_for_a_load_balancer(demo, shop):
    shop.balancer()
    shop.balancer("new").change_protection(delete=True).wait_until_finished()
    shop.service("new")

    assert _commands(_only_finding(demo)) == [f"{NAME}: old"]


def test_load_balancers_with_another_owner_are_silent(demo, shop):
    shop.balancer("other-network", network=None)
    shop.balancer("api", labels={})
    shop.balancer("other-cluster", targets=[LoadBalancerTarget("server", shop.foreign_server())])
    demo.record("hcloud:index/loadBalancer:LoadBalancer", "imported")
    demo.resources[-1] |= {
        "id": str(shop.balancer("imported").id),
        "urn": "urn:pulumi:s::p::lb::own",
    }
    shop.balancer("adopted")
    shop.service("new", **{NAME: "adopted"})

    assert demo.findings() == {}


def test_in_a_shared_network_a_load_balancer_without_targets_may_be_a_neighbours(demo, shop):
    shop.foreign_server().attach_to_network(shop.network).wait_until_finished()
    shop.balancer("neighbour")
    own = shop.balancer("own", targets=[LoadBalancerTarget("server", shop.server(FIRST))])
    declared = shop.balancer("declared")
    demo.record("kubernetes:core/v1:Service", "site", metadata={"uid": "declared", "name": "site"})

    assert demo.findings().keys() == {f"load balancer {own.id}", f"load balancer {declared.id}"}


@pytest.mark.parametrize("holder", ["front", "second"])
@pytest.mark.parametrize("is_named", [True, False])
def test_a_shared_load_balancer_goes_back_to_its_first_service(demo, shop, holder, is_named):
    balancer = shop.balancer("afront", labels={"hcloud-ccm/service-uid": holder})
    shop.served_service("second", "2026-02-01T00:00:00Z", **{NAME: "afront"})
    shop.served_service("front", **({NAME: "afront"} if is_named else {}))

    finding = _only_finding(demo)

    assert finding.startswith("Service shop/front: problem: shares")
    assert _commands(finding)[0].split(" && ")[:2] == [
        f"hcloud load-balancer add-label --overwrite {balancer.id} hcloud-ccm/service-uid=front",
        f"kubectl -n shop annotate service second {NAME}-",
    ]


def test_a_service_with_the_address_of_a_deleted_load_balancer_is_a_problem(demo, shop):
    shop.served_service("front")

    assert _only_finding(demo).startswith("Service shop/front: problem: shows an address")


def test_services_that_have_or_need_no_load_balancer_of_the_controller_are_silent(demo, shop):
    for uid in ("one", "other"):
        shop.balancer(uid)
        shop.served_service(uid, **{NAME: "one"})
    shop.balancer("own", labels={})
    shop.served_service("adopter", **{NAME: "own"})
    shop.served_service("metallb")["metadata"]["finalizers"] = []
    shop.served_service("classed")["spec"]["loadBalancerClass"] = "io.cilium/node"
    shop.served_service("leaving")["metadata"]["deletionTimestamp"] = "2026-01-02T00:00:00Z"
    shop.served_service("new")["status"] = {}

    assert demo.findings() == {}


def test_a_quota_that_keeps_a_pvc_or_service_pending_is_a_problem(demo, shop):
    shop.claim("db")
    shop.served_service("front")["status"] = {}
    shop.warning("db", "ProvisioningFailed", "volumes size limit exceeded")
    shop.warning("front", "SyncLoadBalancerFailed", "load balancer limit exceeded")

    findings = demo.findings()

    assert re.match("problem: .*volumes size limit exceeded -> .*quota", findings["PVC shop/db"])
    assert re.match("problem: .*balancer limit exceeded", findings["Service shop/front"])


def test_a_pvc_with_a_misspelled_class_is_a_problem(demo, shop):
    shop.claim("db", storageClassName="encripted")
    shop.warning("db", "ProvisioningFailed", 'storageclass.storage.k8s.io "encripted" not found')

    assert re.match("problem: .*encripted", demo.findings()["PVC shop/db"])


def test_failures_that_are_over_or_of_another_driver_are_silent(demo, shop):
    longhorn = {"metadata": {"name": "longhorn"}, "provisioner": "driver.longhorn.io"}
    demo.kubernetes.add("/apis/storage.k8s.io/v1/storageclasses", longhorn)
    shop.bound_volume("bound")
    shop.claim("foreign", "cache", storageClassName="longhorn")
    shop.claim("waiting", "unused")
    shop.balancer("front")
    shop.served_service("front")
    for uid in ("bound", "foreign", "deleted"):
        shop.warning(uid, "ProvisioningFailed", "volumes size limit exceeded")
    shop.warning("front", "SyncLoadBalancerFailed", "load balancer limit exceeded")

    assert demo.findings() == {}
