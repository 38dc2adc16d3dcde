"""`oxide reconnect` reserves volumes for their PVCs, and never guesses."""

import re

import pytest

from oxide_components.cluster.storage.bindings import EXCHANGE
from tests.support.fakes.commands.surveyed_cluster import NOT_READY
from tests.support.fakes.kubernetes.shop import CLAIMS, DRIVER, FIRST, PVS, SECOND, SHOP

PVC = "kubernetes:core/v1:PersistentVolumeClaim"

STATEFUL_SET = "prometheus-kube-prometheus-stack-prometheus"
TEMPLATE = f"{STATEFUL_SET}-db"
LONG_NAME = f"{TEMPLATE}-{STATEFUL_SET}-0"
SHORTENED = LONG_NAME[-63:].lstrip("-.")


@pytest.fixture
def restored(demo):
    demo.record_restore()
    demo.boot(FIRST, SECOND)


def _spec(demo, name="pvc-old"):
    return demo.kubernetes.named(PVS)[name]["spec"]


def _bound_pv(demo, claim="db"):
    return demo.kubernetes.named(CLAIMS)[claim]["spec"]["volumeName"]


def test_the_state_supplies_the_spec_of_a_lost_pvc(demo, shop, reconnect):
    volume = shop.volume(on=FIRST)
    spec = {
        "storageClassName": "encrypted",
        "volumeMode": "Block",
        "accessModes": ["ReadWriteOncePod"],
    }
    demo.record(PVC, "db", metadata={"uid": "old", "namespace": "shop", "name": "db"}, spec=spec)

    assert reconnect("--yes").code == 0

    assert spec.items() <= _spec(demo).items()
    assert _spec(demo)["claimRef"] == {"namespace": "shop", "name": "db"}
    assert _spec(demo)["capacity"] == {"storage": "20Gi"}
    assert _spec(demo)["persistentVolumeReclaimPolicy"] == "Retain"
    assert _spec(demo)["csi"] == {
        "driver": DRIVER,
        "volumeHandle": str(volume.id),
        "fsType": "ext4",
        "nodePublishSecretRef": {"namespace": "shop", "name": "luks"},
    }
    assert shop.holder_of(volume) is None


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize("source", ["pvc", "stateful set", "sibling", "only class", "answer"])
def test_the_storage_class_comes_from_evidence_or_the_user(demo, shop, reconnect, source):
    shop.volume(**{"pvc-name": "data-db-1"})
    shop.stateful_set("other", "data", "plain")
    {
        "pvc": lambda: shop.claim("new", name="data-db-1"),
        "stateful set": lambda: shop.stateful_set("db", "data"),
        "sibling": lambda: shop.claim("first", name="data-db-0", volumeName="pvc-first"),
        "only class": lambda: demo.kubernetes.objects.pop(
            "/apis/storage.k8s.io/v1/storageclasses/plain"
        ),
        "answer": lambda: None,
    }[source]()

    assert reconnect(typed="typo\nencrypted\nyes\n" if source == "answer" else "yes\n").code == 0
    assert _spec(demo)["storageClassName"] == "encrypted"


@pytest.mark.parametrize("name", ["", "newer"], ids=["unknown", "missing"])
def test_a_volume_without_a_usable_storage_class_is_left_alone(demo, shop, reconnect, name):
    volume = shop.volume(on=FIRST)
    shop.claim("new", storageClassName=name)

    result = reconnect("--yes")

    assert (result.code, demo.kubernetes.writes, shop.holder_of(volume)) == (1, [], FIRST)
    assert f"`oxide reconnect {volume.id}`" in result.output


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize("source", ["state", "pvc", "stateful set", "stateful set in the state"])
def test_a_long_name_is_completed(demo, shop, reconnect, source):
    shop.volume(**{"pvc-name": SHORTENED})
    spec = {"storageClassName": "plain"}
    if source == "state":
        demo.record(
            PVC, "db", metadata={"uid": "old", "namespace": "shop", "name": LONG_NAME}, spec=spec
        )
    elif source == "pvc":
        shop.claim("new", name=LONG_NAME)
    elif source == "stateful set":
        shop.stateful_set(STATEFUL_SET, TEMPLATE)
    else:
        templates = [{"metadata": {"name": TEMPLATE}, "spec": spec}]
        metadata = {"namespace": "shop", "name": STATEFUL_SET}
        demo.record(
            "kubernetes:apps/v1:StatefulSet",
            "db",
            metadata=metadata,
            spec={"volumeClaimTemplates": templates},
        )

    assert reconnect("--yes").code == 0
    assert _spec(demo)["claimRef"]["name"] == LONG_NAME


@pytest.mark.parametrize("names", [[], [f"a{LONG_NAME}", f"b{LONG_NAME}"]], ids=["none", "two"])
def test_no_volume_is_reserved_for_a_name_that_may_be_shortened(demo, shop, reconnect, names):
    volume = shop.volume(**{"pvc-name": SHORTENED})
    for name in names:
        shop.claim(name, name=name)

    assert reconnect(volume.id, typed="plain\nyes\n").code == 1
    assert demo.kubernetes.writes == []


def test_a_reservation_for_a_shortened_name_is_corrected(demo, shop, reconnect):
    volume = shop.volume(**{"pvc-name": SHORTENED})
    shop.pv(volume, "Available", "Retain", claim=SHORTENED)
    empty = shop.volume("new", **{"pvc-name": SHORTENED})
    shop.pv(empty, claim=LONG_NAME)
    shop.claim("new", name=LONG_NAME, volumeName=empty.name)
    assert LONG_NAME in demo.findings()[f"volume {volume.id}"]

    assert reconnect("--yes", volume.id).code == 0
    assert _bound_pv(demo, LONG_NAME) == volume.name


@pytest.mark.parametrize(
    ("cluster", "network"), [(None, None), ("demo", None), ("myCluster", None), ("demo", "private")]
)
def test_a_volume_of_the_users_own_driver_is_reserved_if_attached_or_named(
    demo, shop, reconnect, cluster, network
):
    shop.stateful_set("db", "data")
    unlabelled = {"cluster": cluster, "network": network}
    attached = shop.volume("attached", on=FIRST, **unlabelled, **{"pvc-name": "data-db-1"})
    detached = shop.volume("detached", **unlabelled, **{"pvc-name": "data-db-2"})

    result = reconnect("--yes")
    assert list(demo.kubernetes.named(PVS)) == [attached.name]
    assert str(detached.id) in result.output.partition("Not checked:")[2]

    assert reconnect("--yes", detached.id).code == 0
    assert list(demo.kubernetes.named(PVS)) == [attached.name, detached.name]


def test_no_pv_is_created_while_a_pod_that_the_snapshot_lacks_uses_the_volume(
    demo, shop, reconnect
):
    volume = shop.volume(on=FIRST)
    shop.claim("new")
    demo.node(FIRST)["status"]["volumesInUse"] = [f"kubernetes.io/csi/{DRIVER}^{volume.id}"]

    assert reconnect("--yes").code == 1
    assert (demo.kubernetes.writes, shop.holder_of(volume)) == ([], FIRST)


@pytest.mark.usefixtures("restored")
def test_the_user_chooses_between_two_volumes_of_a_pvc(demo, shop, reconnect):
    other, wanted = shop.volume("other"), shop.volume()
    shop.claim("new")

    assert reconnect("--yes").code == 1
    assert "name only one" in reconnect("--yes", other.id, wanted.id).errors
    assert demo.kubernetes.writes == []

    reconnect(typed=f"\n{wanted.id}\nyes\n")
    assert list(demo.kubernetes.named(PVS)) == [wanted.name]


def test_a_generated_name_is_left_for_the_user(demo, shop, reconnect):
    shop.volume()
    metadata = {"uid": "old", "namespace": "shop", "name": "db"}
    metadata["annotations"] = {"pulumi.com/autonamed": "true"}
    demo.record(PVC, "db", metadata=metadata, spec={"storageClassName": "plain"})

    result = reconnect("--yes")

    assert (result.code, list(demo.kubernetes.named(PVS))) == (1, ["pvc-old"])
    assert "metadata.name" in result.output


@pytest.mark.parametrize(
    ("name", "is_recorded", "code"),
    [("db-136515a2", False, 1), ("db-136515a2", True, 0), ("db-postgres", False, 0)],
)
def test_without_the_state_the_suffix_shows_a_generated_name(
    demo, shop, reconnect, name, is_recorded, code
):
    volume = shop.volume(**{"pvc-name": name})
    del demo.kubernetes.objects["/apis/storage.k8s.io/v1/storageclasses/encrypted"]
    if is_recorded:
        demo.record(PVC, "db", metadata={"uid": "old", "namespace": "shop", "name": name})

    result = reconnect("--yes", str(volume.id))

    assert (result.code, "metadata.name" in result.output) == (code, bool(code))


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize(("arguments", "typed"), [(["--yes"], ""), ([], "yes\nyes\n")])
def test_a_general_yes_exchanges_nothing(demo, shop, reconnect, arguments, typed):
    volume = shop.volume()
    shop.bound_volume("new")

    result = reconnect(*arguments, typed=typed)

    assert (result.code, demo.kubernetes.writes) == (1, [])
    assert f"`oxide reconnect --after-restore {volume.id}`" in result.output


@pytest.mark.parametrize("is_named", [True, False])
def test_an_exchange_keeps_both_volumes_and_the_pvcs_metadata(demo, shop, reconnect, is_named):
    volume = shop.volume(on=SECOND)
    empty = shop.bound_volume("new")
    metadata = {"labels": {"app": "db"}, "managedFields": [{"manager": "helm"}]}
    annotations = {"meta.helm.sh/release-name": "db", "pv.kubernetes.io/bind-completed": "yes"}
    demo.kubernetes.named(CLAIMS)["db"]["metadata"] |= {**metadata, "annotations": annotations}

    result = reconnect("--yes", volume.id) if is_named else reconnect(typed=f"{volume.id}\nyes\n")

    assert result.code == 0, result
    assert result.output.count(" UTC") >= 2
    claim = demo.kubernetes.named(CLAIMS)["db"]
    assert claim["spec"] == {"storageClassName": "encrypted", "volumeName": volume.name}
    assert metadata.items() <= claim["metadata"].items()
    assert claim["metadata"]["annotations"] == {"meta.helm.sh/release-name": "db"}
    assert EXCHANGE not in demo.kubernetes.named(PVS)[volume.name]["metadata"]["annotations"]
    assert demo.kubernetes.named(PVS)[empty.name]["status"]["phase"] == "Released"
    assert demo.kubernetes.paths_of("DELETE") == [f"{CLAIMS}/db", f"{SHOP}/pods/db-0"]


def test_an_exchange_can_be_undone(demo, shop, reconnect):
    volume = shop.volume()
    newer = shop.bound_volume("new")
    reconnect("--yes", volume.id)

    assert reconnect("--yes", newer.id).code == 0
    assert _bound_pv(demo) == newer.name


def test_a_volume_that_the_pvc_gets_during_the_question_is_not_exchanged(
    demo, shop, reconnect, monkeypatch
):
    def confirm_late():
        shop.bound_volume("new")
        return True

    volume = shop.volume()
    monkeypatch.setattr("oxide_components.commands.reconnect.command.confirms", confirm_late)

    assert reconnect(volume.id, typed="plain\n").code == 1
    assert demo.kubernetes.writes == []


def test_an_exchange_deletes_no_pod_that_nothing_would_recreate(demo, shop, reconnect):
    volume = shop.volume()
    shop.bound_volume("new")
    del demo.kubernetes.objects[f"{SHOP}/pods/db-0"]["metadata"]["ownerReferences"]

    result = reconnect("--yes", volume.id)

    assert (result.code, demo.kubernetes.writes) == (1, [])
    assert "shop/db-0" in result.output


@pytest.mark.parametrize(("request_size", "size"), [("21Gi", 21), ("22G", 21), ("21G", None)])
def test_a_volume_that_is_too_small_for_its_pvc_is_resized_first(
    demo, shop, reconnect, request_size, size
):
    volume = shop.volume()
    shop.claim("new", resources={"requests": {"storage": request_size}})
    if size:
        assert (
            f"`hcloud volume resize {volume.id} --size {size}`"
            in reconnect("--yes", volume.id).output
        )
        assert demo.kubernetes.writes == []
        volume.resize(size).wait_until_finished()

    assert reconnect("--yes", volume.id).code == 0
    assert _bound_pv(demo) == volume.name


def test_a_named_volume_must_be_the_clusters(demo, shop, reconnect):
    foreign = shop.volume(cluster="staging")

    for volume_id, code in ((foreign.id, 1), (404, 1), ("pvc-old", 2)):
        result = reconnect("--yes", volume_id)
        assert (result.code, demo.kubernetes.writes) == (code, [])
        assert str(volume_id) in result.errors


@pytest.mark.parametrize(
    "spec",
    [{"accessModes": ["ReadWriteOncePod"]}, {"resources": {"requests": {"storage": "30Gi"}}}],
)
def test_a_reservation_is_adapted_to_a_pvc_that_it_does_not_fit(demo, shop, reconnect, spec):
    volume = shop.volume()
    reconnect(volume.id, typed="plain\nyes\n")
    volume.resize(30).wait_until_finished()
    shop.claim("new", **spec)

    assert reconnect("--yes").code == 0

    assert _spec(demo)["capacity"] == {"storage": "30Gi"}
    assert _spec(demo)["accessModes"] == spec.get("accessModes", ["ReadWriteOnce"])


def test_a_reservation_with_another_volume_mode_is_deleted_before_an_exchange(
    demo, shop, reconnect
):
    volume = shop.volume()
    reconnect(volume.id, typed="plain\nyes\n")
    shop.bound_volume("new")
    demo.kubernetes.named(CLAIMS)["db"]["spec"]["volumeMode"] = "Block"

    assert "`kubectl delete pv pvc-old`" in reconnect("--yes", volume.id).output
    assert demo.kubernetes.paths_of("DELETE") == []

    del demo.kubernetes.objects[f"{PVS}/pvc-old"]
    assert reconnect("--yes", volume.id).code == 0
    assert (_bound_pv(demo), _spec(demo)["volumeMode"]) == (volume.name, "Block")


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize("evidence", ["attached", "declared"])
def test_a_released_pv_that_was_bound_again_after_the_snapshot_needs_a_choice(
    demo, shop, reconnect, evidence
):
    volume = shop.volume(on=FIRST if evidence == "attached" else None)
    shop.pv(volume, "Released", "Retain")
    shop.volume("rival")
    if evidence == "declared":
        demo.record(PVC, "db", metadata={"uid": "later", "namespace": "shop", "name": "db"})
    holder = shop.holder_of(volume)

    assert f"`oxide reconnect --after-restore {volume.id}`" in reconnect("--yes").output
    assert (demo.kubernetes.writes, shop.holder_of(volume)) == ([], holder)

    reconnect("--yes", volume.id)
    assert _spec(demo)["claimRef"] == {"namespace": "shop", "name": "db"}


def test_the_only_storage_class_is_no_evidence_if_the_state_has_another(demo, shop, reconnect):
    shop.volume(on=FIRST)
    del demo.kubernetes.objects["/apis/storage.k8s.io/v1/storageclasses/encrypted"]
    classes = [{"name": "plain"}, {"name": "encrypted"}]
    release = demo.record(
        "kubernetes:helm.sh/v3:Release", "csi", values={"storageClasses": classes}
    )
    release["name"] = "hcloud-csi"

    assert (reconnect("--yes").code, demo.kubernetes.writes) == (1, [])


@pytest.mark.parametrize(
    ("refusal", "code"), [("the policy denies it", 1), ("exceeded quota: pvcs", 0)]
)
def test_a_pvc_is_deleted_only_if_it_can_be_created_again(demo, shop, reconnect, refusal, code):
    volume = shop.volume()
    newer = shop.bound_volume("new")
    demo.kubernetes.dry_run_failure = 403, {"message": refusal}

    assert reconnect("--yes", volume.id).code == code
    assert _bound_pv(demo) == (newer if code else volume).name


def test_an_exchange_ends_if_pods_keep_returning_to_the_node(demo, shop, reconnect):
    def replace_pod(method, path):
        if method == "DELETE" and "/pods/" in path:
            shop.pod(f"db-{len(demo.kubernetes.writes)}", "db", FIRST)

    volume = shop.volume()
    shop.bound_volume("new")
    demo.kubernetes.before_request = replace_pod
    assert reconnect("--yes", volume.id).code == 1

    demo.kubernetes.before_request = lambda *_: None
    assert reconnect("--yes").code == 0
    assert _bound_pv(demo) == volume.name


def test_the_report_names_the_volume_that_an_exchange_has_released(demo, shop, reconnect):
    older = shop.volume()
    released = shop.bound_volume("new")
    kept = shop.volume("kept", **{"pvc-name": "kept"})
    shop.pv(kept, "Released", "Retain", claim="kept")

    output = " ".join(reconnect("--yes", older.id).output.split())

    assert re.findall(r"no longer uses volume (\d+) .*? billed", output) == [str(released.id)]


@pytest.mark.parametrize(
    ("holder", "cause"),
    [
        ("claim", "its finalizer example.com/backup"),
        ("pod", "the finalizer example.com/backup of pod shop/db-0"),
        ("node", f"pod shop/db-0, whose node {FIRST} is not Ready"),
    ],
)
def test_an_exchange_names_what_keeps_the_pvc(demo, shop, reconnect, holder, cause):
    older = shop.volume()
    shop.bound_volume("new")
    pod = demo.kubernetes.objects[f"{SHOP}/pods/db-0"]
    if holder == "claim":
        demo.kubernetes.named(CLAIMS)["db"]["metadata"]["finalizers"] = ["example.com/backup"]
    else:
        pod["metadata"] |= {"deletionTimestamp": "now", "finalizers": ["example.com/backup"]}
    if holder == "node":
        demo.node(FIRST)["status"]["conditions"] = NOT_READY

    result = reconnect("--yes", older.id)

    assert result.code == 1
    assert f"PVC shop/db is terminating, and waits for {cause}" in " ".join(result.output.split())
    assert "no longer uses" not in result.output


@pytest.mark.parametrize("claim", ["missing", "pending", "bound"])
def test_a_released_volume_goes_back_to_its_pvc_only_if_it_is_named(demo, shop, reconnect, claim):
    volume = shop.volume()
    shop.pv(volume, "Released", "Retain")
    if claim == "pending":
        shop.claim("new")
    elif claim == "bound":
        shop.bound_volume("new")
    assert (reconnect("--yes").code, demo.kubernetes.writes) == (0, [])

    assert reconnect("--yes", volume.id).code == 0

    if claim == "missing":
        assert _spec(demo)["claimRef"] == {"namespace": "shop", "name": "db"}
    else:
        assert _bound_pv(demo) == volume.name


@pytest.mark.parametrize("change", ["another volume", "its own PV"])
def test_a_pvc_that_is_bound_between_the_listing_and_the_reservation_is_seen(
    demo, shop, reconnect, change
):
    def bind_once(_method, _path):
        if demo.requests().get("GET /volumes/{id}"):
            demo.kubernetes.before_request = lambda *_: None
            bound = volume if change == "its own PV" else shop.volume("new")
            shop.pv(bound)
            shop.claim("new", volumeName=bound.name)

    volume = shop.volume()
    shop.claim("new")
    demo.kubernetes.before_request = bind_once

    reconnect("--yes", volume.id)

    assert demo.kubernetes.writes == []
