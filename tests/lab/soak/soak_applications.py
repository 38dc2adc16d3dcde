"""
A program with its own objects and charts goes through each repair, with the printed or documented
commands. The tests build on each other. `-n 3 --dist loadgroup` runs three clusters at a time.
"""

import os
import re
import shlex
import signal
from contextlib import contextmanager

import pytest

from tests.lab.helpers.addons import save_passphrase
from tests.lab.helpers.applications import (
    OPTIONS,
    OWN_PROVIDER,
    UNREACHABLE,
    application_uids,
    application_urns,
    declare_applications,
    deployed_texts,
    provider_always_adopts,
)
from tests.lab.helpers.documented_restore import (
    command_lines,
    restore_commands,
    run_documented,
    take_snapshot,
)
from tests.lab.helpers.interrupted_runs import UP, interrupt, kill_when
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.released_state import use_checkout, use_release
from tests.lab.helpers.rotation import GENERATION_SETTING, refresh_credentials
from tests.lab.helpers.stacks import PREVIOUS_IMAGE, run_shell
from tests.support import ROOT

pytestmark = pytest.mark.xdist_group("applications")

RECIPES = {"options": OPTIONS, "provider": OWN_PROVIDER}
GROUPS = [pytest.param(name, marks=pytest.mark.xdist_group(name)) for name in RECIPES]
MANUAL = (ROOT / "docs" / "troubleshooting.md").read_text()
CSI = {"addons.csi.chart": "./lab/charts/hcloud-csi"}

DATA = """
import pulumi_hcloud as hcloud

app = pulumi.Config("app")
for volume in ["kept", "spare"][: app.get_int("volumes") or 2]:
    volume_name = f"{pulumi.get_stack()}-{volume}"
    hcloud.Volume(f"{volume}-volume", name=volume_name, size=10, location="nbg1")
    hcloud.Firewall(f"{volume}-firewall", name=volume_name)

metadata = {"name": "data", "namespace": shop, "annotations": {"pulumi.com/skipAwait": "true"}}
claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}
kubernetes.core.v1.PersistentVolumeClaim("shop-data", metadata=metadata, spec=claim, opts=inside)
"""

CONSUMER = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "consumer", "namespace": "shop"},
    "spec": {
        "containers": [{"name": "box", "image": "lab/box:1"}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    },
}

WAITING = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: late-release}
spec:
  selector: {matchLabels: {app: late-release}}
  template:
    metadata: {labels: {app: late-release}}
    spec:
      nodeSelector: {late-release: {{ .Values.text }} }
      containers: [{name: box, image: "lab/box:1"}]
"""

LATE = {
    "late-object": """
pod = {"nodeSelector": {"late-object": "ready"}, "containers": [{"name": "box", "image": "lab/box:1"}]}
labels = {"app": "late-object"}
spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
metadata = {"name": "late-object", "namespace": shop}
kubernetes.apps.v1.Deployment("late-object", metadata=metadata, spec=spec, opts=inside)
""",
    "late-release": """
late = {"chart": "./late", "namespace": shop, "values": {"text": app.get("late") or "ready"}}
kubernetes.helm.v3.Release("late-release", name="late-release", **late, opts=inside)
""",
}
"""Their creation waits until a node has a label with their name."""

BUDGET = """
web = {"app": "web"}
pod = {"metadata": {"labels": web}, "spec": {"containers": [{"name": "web", "image": "lab/box:1"}]}}
replicas = pulumi.Config("app").get_int("replicas") or 1
spec = {"replicas": replicas, "selector": {"matchLabels": web}, "template": pod}
kubernetes.apps.v1.Deployment("web", spec=spec, opts=inside)
budget = {"minAvailable": 1, "selector": {"matchLabels": web}}
kubernetes.policy.v1.PodDisruptionBudget("web-budget", spec=budget, opts=inside)
"""


@pytest.fixture(scope="module", params=GROUPS)
def stack(request, new_stack):
    stack = new_stack(request.param, controlPlanes=3, workers=0, **CSI)
    _deploy(stack, RECIPES[request.param])
    yield stack
    stack.discard()


@pytest.fixture(scope="module")
def single(new_stack):
    """A single node from 0.10.0, whose options have adopted the Namespace."""
    stack = new_stack("single", controlPlanes=1, workers=0, talos__image=PREVIOUS_IMAGE, **CSI)
    use_release(stack.project, "0.10.0")
    stack.up()
    stack.kubectl("create", "namespace", "shop")
    _deploy(stack, OPTIONS)
    use_checkout(stack.project)
    return stack


def _deploy(stack, options):
    declare_applications(stack, options, DATA)
    stack.ok("up", "--yes")
    # The volume is created for the PVC's first pod.
    stack.apply(CONSUMER)
    stack.kubectl("-n", "shop", "wait", "pvc/data", "--for=jsonpath={.status.phase}=Bound")
    stack.kubectl("-n", "shop", "delete", "pod", "consumer")


def _identities(stack):
    """Return the UIDs of the objects and the PVC, and the ID of the PVC's Hetzner volume."""
    claim = stack.kubectl("-n", "shop", "get", "pvc", "data", "-o=jsonpath={.metadata.uid}")
    return [*application_uids(stack), claim, stack.cloud.volumes.get_by_name(f"pvc-{claim}").id]


def _volume(stack, name):
    return stack.cloud.volumes.get_by_name(f"{stack.name}-{name}")


@contextmanager
def _keeping_applications(stack):
    urns = application_urns(stack)
    identities = _identities(stack)
    volume = _volume(stack, "kept")
    yield
    assert len(urns) == 7
    assert application_urns(stack) == urns
    assert _identities(stack) == identities
    assert _volume(stack, "kept").id == volume.id


def _rename(stack, name, *aliases):
    stack.set_all({"app:name": name, "app:aliases": aliases})


def _repair(stack, command):
    """Run a repair while a rename and a deletion are pending, then revert both."""
    # With a provider that always adopts, a rename without an alias does lose the Namespace.
    aliases = ["shop"] if provider_always_adopts(stack.lab) else []
    _rename(stack, "shop-renamed", *aliases)
    stack.set("app:volumes", 1)
    before = last_order(stack.lab)

    text = _run(stack, command, error=None if aliases else "already exists")

    if aliases:
        previews, deletion, _ = text.partition("spare-volume deleting")
        assert deletion
        assert "spare-volume delete" in previews
    else:
        assert _volume(stack, "spare")
    assert of_stack(stack, "reboot-begin", "upgrade-begin", after=before) == []
    _rename(stack, "shop", "shop-renamed")
    stack.unset("app:volumes")
    stack.up()


def _open_firewall(stack, command):
    """Run a command without a preview while a rename and two deletions are pending."""
    _rename(stack, "shop-renamed")
    stack.set("app:volumes", 1)

    _run(stack, command)

    assert _volume(stack, "spare")
    assert stack.cloud.firewalls.get_by_name(f"{stack.name}-spare")
    _rename(stack, "shop")
    stack.unset("app:volumes")


def _server(stack, index):
    return stack.cloud.servers.get_by_name(f"{stack.name}-cp-{index}")


def _run(stack, command, error=None):
    needs_confirmation = re.search("oxide (recover|replace)", command)
    result = run_shell(
        stack.lab, stack.project, f"{command} --yes" if needs_confirmation else command
    )
    print(result.stdout)
    assert (result.returncode != 0) == bool(error)
    assert (error or "") in result.stdout
    return result.stdout


def _manual_command(start, name=""):
    command = re.search(f"{start}[^`\n]*", MANUAL)[0].replace("NAMESPACE", "shop")
    return re.sub("NAME|RELEASE", name, command)


def _forget_release(stack, name):
    run_documented(stack, shlex.split(_manual_command("kubectl -n NAMESPACE delete", name)))


def _adopt_all(stack):
    assert {operation for operation, _ in stack.planned()} <= {"create", "update"}
    stack.set("app:import", "shop/release")
    _run(stack, _manual_command("PULUMI_K8S_UPSERT").partition(" --target")[0])
    stack.unset("app:import")


def _advice(stack, problem):
    diagnosis = stack.diagnose().stdout
    advice = re.search(f"{problem}[^`]*`([^`]*)`", diagnosis)
    assert advice, diagnosis
    return advice[1]


def _assert_deploys(stack, text, *kubectl_options):
    stack.set("app:text", text)
    stack.ok("up", "--yes")
    assert deployed_texts(stack, *kubectl_options) == [text] * 3


def test_an_update_without_changes_is_silent(stack):
    assert "warning" not in stack.ok("up", "--yes", "--expect-no-changes").text


def test_an_update_takes_no_field_from_another_manager(stack):
    # Pulumi's provider always takes over the fields of the managers `kubectl-*`.
    patch = ("-n", "shop", "patch", "service", "manifest", "--field-manager=operator", "--patch")
    stack.kubectl(*patch, '{"spec": {"externalName": "manual"}}')
    stack.set("app:text", "forced")
    run = stack.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert 'conflict with "operator"' in run.text
    assert "manual" in deployed_texts(stack)
    _run(stack, "PULUMI_K8S_ENABLE_PATCH_FORCE=true pulumi up --skip-preview")


def test_a_rename_stops_without_an_alias(stack):
    if provider_always_adopts(stack.lab):
        pytest.skip("the Kubernetes provider is older than 4.29")
    with _keeping_applications(stack):
        _rename(stack, "shop-renamed")
        _run(stack, "pulumi up", error="already exists")


def test_a_rename_with_an_alias_keeps_the_object(stack):
    with _keeping_applications(stack):
        _rename(stack, "shop-renamed", "shop")
        stack.up()
        assert any(urn.endswith("::shop-renamed") for urn in application_urns(stack))
        _rename(stack, "shop", "shop-renamed")
        stack.up()


def test_a_renamed_chart_with_an_alias_and_its_old_name_keeps_its_objects(stack):
    program = stack.project / "__main__.py"
    original = program.read_text()
    chart = '"shop-chart", name="chart", **chart, opts=inside'

    def rename(old, new):
        options = f"inside.merge(pulumi.ResourceOptions(aliases=[pulumi.Alias(name={old!r})]))"
        renamed = f'{new!r}, name="chart", **chart, opts={options}'
        program.write_text(original.replace(chart, renamed))
        stack.up()

    with _keeping_applications(stack):
        rename("shop-chart", "shop-front")
        assert any(urn.endswith("::shop-front") for urn in application_urns(stack))
        rename("shop-front", "shop-chart")
        program.write_text(original)


def test_a_destroy_of_a_protected_cluster_keeps_the_applications(stack):
    stack.set("deletionProtection", True)
    stack.up()
    with _keeping_applications(stack):
        _run(stack, "pulumi destroy --skip-preview", error="has deletion protection")
        stack.set("deletionProtection", False)
        stack.up()


def test_a_destroy_that_a_server_blocks_keeps_the_applications(stack):
    server = _server(stack, 2)
    with _keeping_applications(stack):
        server.change_protection(delete=True, rebuild=True).wait_until_finished()
        _run(stack, "pulumi destroy --skip-preview", error="protected against deletion")
        server.change_protection(delete=False, rebuild=False).wait_until_finished()
        assert stack.planned() == {}


def test_only_kubernetes_options_deploy_while_the_first_control_plane_is_off(stack):
    second = f"--context=admin@{stack.name}-cp-2"
    with _keeping_applications(stack):
        _server(stack, 1).power_off().wait_until_finished()
        stack.set("app:text", "targeted")
        if stack.name == "options":
            stack.ok("refresh", "--preview-only")
            stack.ok("up", "--yes", "--target", "**::shop-release")
            assert "targeted" in deployed_texts(stack, second)
            _assert_deploys(stack, "outage", second)
        else:
            run = stack.run("up", "--yes")
            assert run.code != 0
            assert UNREACHABLE in run.text
        assert f"`hcloud server poweron {stack.name}-cp-1`" in stack.diagnose().stdout
        _server(stack, 1).power_on().wait_until_finished()
        eventually("all nodes are Ready", lambda: len(stack.ready_nodes()) == 3)


def test_a_deleted_control_plane_is_created_again(stack):
    with _keeping_applications(stack):
        _server(stack, 1).delete().wait_until_finished()
        stack.set("app:text", "recreated")
        _repair(stack, _advice(stack, "has no server at Hetzner"))

    assert len(stack.consistent_nodes()) == 3
    assert deployed_texts(stack) == ["recreated"] * 3


def test_a_dead_control_plane_gets_a_new_server(stack):
    old = _server(stack, 1)
    with _keeping_applications(stack):
        old.power_off().wait_until_finished()
        _repair(stack, f"bin/oxide replace {old.name} --new-server")

    assert _server(stack, 1).id != old.id
    assert len(stack.consistent_nodes()) == 3


def test_a_firewall_that_was_closed_at_hetzner_is_opened(stack):
    firewall = stack.cloud.firewalls.get_by_name(f"{stack.name}-control-plane")
    with _keeping_applications(stack):
        for action in firewall.set_rules([]):
            action.wait_until_finished()
        _open_firewall(stack, _advice(stack, "was changed outside Pulumi"))


def test_a_new_admin_address_is_allowed(stack):
    with _keeping_applications(stack):
        stack.set("adminCidrs[0]", "198.51.100.9/32")
        locked_out = stack.run("up", "--yes", "--target", "**Firewall**")
        assert UNREACHABLE in locked_out.text
        command = _manual_command("pulumi config set adminCidrs")
        _run(stack, command.partition(" && ")[0].replace("<your address>/32", "127.0.0.0/8"))
        _open_firewall(stack, _manual_command(r"pulumi up --target '\*\*oxide"))
        _assert_deploys(stack, "allowed")


@pytest.mark.parametrize(
    "heading", ["All control planes are lost", "The control planes run, etcd is lost"]
)
def test_a_snapshot_is_restored(stack, heading):
    with _keeping_applications(stack):
        take_snapshot(stack)
        _assert_deploys(stack, "newer")
        if heading.startswith("All"):
            for index in (1, 2, 3):
                _server(stack, index).delete().wait_until_finished()
        for command in restore_commands(heading):
            if command == ["pulumi", "up"]:
                # As the manual says for programs with charts.
                _repair(stack, "bin/oxide recover")
            else:
                run_documented(stack, command)
        _run(stack, command_lines("After a restore")[2])

    assert deployed_texts(stack) == ["newer"] * 3
    _assert_deploys(stack, "restored")
    eventually("all nodes are Ready", lambda: len(stack.ready_nodes()) == 3)


def test_the_cas_are_rotated(stack):
    with _keeping_applications(stack):
        stack.set(GENERATION_SETTING, 2)
        for number in (1, 2, 3):
            stack.set("app:text", f"pass-{number}")
            print(stack.ok("up", "--yes").text)
            refresh_credentials(stack)
            assert deployed_texts(stack) == [f"pass-{number}"] * 3


def test_a_killed_update_is_recovered(stack):
    with _keeping_applications(stack):
        stack.set_all({"workers": 1, "app:text": "killed"})
        code = interrupt(stack, lambda pid: os.kill(pid, signal.SIGKILL), 4)
        assert code == -signal.SIGKILL
        _repair(stack, "bin/oxide recover")

    assert len(stack.consistent_nodes()) == 4
    assert deployed_texts(stack) == ["killed"] * 3


def test_a_dead_cluster_is_destroyed(stack):
    for index in (1, 2, 3):
        _server(stack, index).power_off().wait_until_finished()

    save_passphrase(stack)
    stack.ok("destroy", "--yes")

    assert stack.cloud_objects() == {}
    assert stack.resources() == []


def test_a_stack_that_has_adopted_an_object_keeps_it(single):
    with _keeping_applications(single):
        others = [step for step in single.planned() if step[0] != "update"]
        assert others == [("create", "oxide:index:ExistingClasses")]
        _assert_deploys(single, "current")


def test_recover_deletes_a_volume_only_after_a_full_preview(single):
    with _keeping_applications(single):
        # With any change of the nodes, the update starts the server.
        single.set_all({"app:volumes": 1, "talos.patches.all[0].machine.nodeLabels.rack": "top"})
        _server(single, 1).power_off().wait_until_finished()
        text = _run(single, "bin/oxide recover")

    previews, deletion, _ = text.partition("spare-volume deleting")
    assert deletion
    assert "A first update" in previews
    assert "spare-volume delete" in previews


@pytest.mark.parametrize("name", LATE)
def test_a_killed_creation_is_adopted(single, name):
    chart = single.project / "late"
    (chart / "templates").mkdir(parents=True, exist_ok=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: late, version: 1.0.0}")
    (chart / "templates" / "late.yaml").write_text(WAITING)
    declare_applications(single, OPTIONS, DATA + LATE[name])
    uid = ("-n", "shop", "get", "deployment", name, "--ignore-not-found", "-o=jsonpath={..uid}")
    with _keeping_applications(single):
        kill_when(single, UP, lambda _: single.kubectl(*uid))
        created = single.kubectl(*uid)
        single.kubectl("label", "nodes", "--all", f"{name}=ready")
        if name == "late-release":
            _run(single, "bin/oxide recover", error="cannot re-use a name")
            _forget_release(single, name)
        else:
            error = None if provider_always_adopts(single.lab) else "already exists"
            _run(single, "bin/oxide recover", error=error)
        _run(single, _manual_command("PULUMI_K8S_UPSERT", name))
        single.up()

    assert single.kubectl(*uid) == created


def test_a_killed_upgrade_of_a_release_is_rolled_back(single):
    selector = ("-n", "shop", "get", "deployment", "late-release", "-o=jsonpath={..nodeSelector}")
    single.set("app:late", "never")
    kill_when(single, UP, lambda _: "never" in single.kubectl(*selector))
    single.unset("app:late")
    _run(single, "bin/oxide recover", error="another operation (install/upgrade/rollback)")

    run_documented(single, shlex.split(_manual_command("helm -n NAMESPACE", "late-release")))
    _run(single, "pulumi up --refresh")

    assert "ready" in single.kubectl(*selector)
    declare_applications(single, OPTIONS, DATA)
    single.up()


def test_objects_that_a_destroy_has_dropped_from_the_state_are_adopted(single):
    with _keeping_applications(single):
        (namespace,) = (urn for urn in application_urns(single) if urn.endswith("Namespace::shop"))
        single.ok("state", "delete", "--yes", "--target-dependents", namespace)
        _adopt_all(single)
        single.set("app:text", "adopted")
        _run(single, "pulumi up --skip-preview", error='conflict with "pulumi-kubernetes')
        for name in ("shop-chart:shop/chart", "shop-manifest:shop/manifest"):
            _run(single, _manual_command("PULUMI_K8S_ENABLE_PATCH_FORCE", name))
        single.up()

    assert deployed_texts(single) == ["adopted"] * 3


def test_a_new_stack_adopts_the_objects_of_a_snapshot(single, new_stack):
    identities = _identities(single)
    take_snapshot(single)
    backup = {
        "backup.restoreFrom": str(single.project / "etcd.db"),
        "backup.secretsFile": "./secrets.yaml",
    }
    heir = new_stack("adopting", controlPlanes=1, workers=0, **CSI, **backup)
    (heir.project / "secrets.yaml").write_text(single.oxide("secrets").stdout)
    single.discard()
    declare_applications(heir, OPTIONS, DATA)

    assert re.search("already exists|cannot re-use a name", heir.run("up", "--yes").text)
    _adopt_all(heir)

    assert _identities(heir) == identities
    assert deployed_texts(heir) == ["first"] * 3

    (cluster,) = (entry for entry in heir.resources() if entry["type"] == "oxide:index:Cluster")
    save_passphrase(heir)
    heir.ok("destroy", "--yes", "--target", cluster["urn"], "--target-dependents")
    assert heir.cloud_objects() == {}
    assert _volume(heir, "kept")


def test_the_advised_replica_unblocks_a_drain(new_stack):
    stack = new_stack("budgeted", controlPlanes=1, workers=2, rollout__drainTimeout=15)
    declare_applications(stack, OPTIONS, BUDGET)
    stack.up()
    stack.set_all({"workerServerType": "cx43", "app:replicas": 2})
    error = _run(stack, "pulumi up --skip-preview", error="add a replica")

    _run(stack, re.search("`(pulumi up --target [^`]*)`", error)[1].replace("NAME", "web"))
    stack.up()

    workers = stack.cloud.servers.get_all(label_selector="cluster=budgeted,role=worker")
    assert [worker.server_type.name for worker in workers] == ["cx43"] * 2
    stack.discard()


def test_moving_from_an_own_provider_to_the_options_replaces_nothing(new_stack):
    """The two providers differ in their identifier and, with a load balancer, in their address."""
    settings = {"api.loadBalancer": "public", "api.allowPublic": True}
    stack = new_stack("moving", controlPlanes=1, workers=0, **CSI, **settings)
    _deploy(stack, OWN_PROVIDER)

    with _keeping_applications(stack):
        declare_applications(stack, OPTIONS, DATA)
        assert {kind for _, kind in stack.planned()} == {"pulumi:providers:kubernetes"}
        stack.up()
        assert stack.planned() == {}
        _assert_deploys(stack, "moved")
    stack.discard()


def test_a_provider_with_another_identifier_is_exchanged_as_documented(new_stack):
    stack = new_stack("tried", controlPlanes=1, workers=0)
    trial = 'kubernetes.core.v1.Namespace("trial", opts=cluster.kubernetes_options)\n'
    declare_applications(stack, OWN_PROVIDER, trial)
    stack.up()
    uids = application_uids(stack)
    declare_applications(stack, OPTIONS, trial)
    assert ("replace", "kubernetes:core/v1:Namespace") in stack.planned()

    for identifier in (None, stack.name):
        declare_applications(stack, OWN_PROVIDER.replace('"prod"', repr(identifier)), trial)
        stack.up()
    declare_applications(stack, OPTIONS, trial)
    stack.up()

    assert application_uids(stack) == uids
    stack.discard()
