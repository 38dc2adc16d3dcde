"""
Add-ons in the lab: Services get load balancers, PVCs get volumes, and a destroy cleans up.

The load balancers come from Kubernetes' own cloud controllers. The tests on the cluster with all
add-ons build on each other.
"""

import base64
import json
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.load_balancers import BoundLoadBalancer
from hcloud.locations import Location

from lab import api
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.lab.helpers.addons import (
    ADDON_SETTINGS,
    database,
    deploy_web,
    enable_addons,
    objects,
    signed_kubelets,
)
from tests.lab.helpers.cilium_agents import gateway_manifest
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.plan_comparison import plan_of
from tests.lab.helpers.sites import (
    QUICK_CHECKS,
    WARNING,
    delete_sites,
    deploy_sites,
    no_failed_request,
)
from tests.lab.helpers.stacks import TRACEBACK, Stack, run_shell
from tests.support import ROOT, recipes
from tests.support.soak import only_in_soak

OWN_CLAIM = """
import pulumi_kubernetes as kubernetes
kubernetes.core.v1.PersistentVolumeClaim(
    "own",
    metadata={{"name": "{name}", "annotations": {{"pulumi.com/skipAwait": "true"}}}},
    spec={{"access_modes": ["ReadWriteOnce"], "resources": {{"requests": {{"storage": "10Gi"}}}}}},
    opts=cluster.kubernetes_options,
)
"""
OWN_NAMESPACE = """
kubernetes.core.v1.Namespace("doomed", metadata={"name": "doomed"}, opts=cluster.kubernetes_options)
"""
OWN_CHART = """
import pulumi_kubernetes as kubernetes
kubernetes.helm.v4.Chart("again", chart="./again", opts=cluster.kubernetes_options)
"""
OWN_CHARTS = """
import pulumi
import pulumi_kubernetes as kubernetes
inside = cluster.kubernetes_options
own = pulumi.ResourceOptions(provider=kubernetes.Provider("own", kubeconfig=cluster.kubeconfig))
values = {"persistence": True}
kubernetes.helm.v4.Chart("shop", chart="./db", values=values, opts=inside)
kubernetes.helm.v4.Chart("blog", chart="./db", values={**values, "api": cluster.endpoint}, opts=own)
kubernetes.helm.v3.Release("wiki", name="wiki", chart="./db", values={**values}, opts=inside)
"""


@pytest.fixture(scope="module")
def new_cluster(new_stack: Callable[..., Stack]) -> Callable[..., Stack]:
    """Creates clusters with add-ons."""

    def new(name: str, *names: str) -> Stack:
        stack = new_stack(name, controlPlanes="1", workers="1", talosVersion="v1.15.0")
        enable_addons(stack, *names)
        stack.up()
        return stack

    return new


@pytest.fixture(scope="module")
def stack(new_cluster: Callable[..., Stack]) -> Stack:
    """A cluster with every add-on."""
    return new_cluster("addons", *ADDON_SETTINGS)


def disable_addons(stack: Stack, *names: str) -> None:
    for name in names:
        stack.ok("config", "rm", "--path", f'addons["{name}"]')


def run_printed_command(stack: Stack, text: str) -> None:
    (command, *_) = re.findall(r"run `(kubectl [^`]+)`", text)
    process = run_shell(stack.lab, stack.project, f'eval "$(bin/oxide access)"\n{command}')
    assert process.returncode == 0, process.stdout


def volume_states(stack: Stack) -> dict[int, str]:
    listing = json.loads(stack.oxide("volumes", "--json").stdout)
    return {volume["id"]: volume["state"] for volume in listing["volumes"]}


def test_add_ons_work(stack: Stack) -> None:
    nodes = stack.nodes()
    assert {node["spec"]["providerID"][:9] for node in nodes.values()} == {"hcloud://"}
    assert not [
        taint
        for node in nodes.values()
        for taint in node["spec"].get("taints", ())
        if "cloudprovider" in taint["key"]
    ]
    assert stack.ready_nodes() == sorted(nodes)
    assert signed_kubelets(stack) == {f"system:node:{name}" for name in nodes}
    _assert_no_token(stack)

    deploy_web(stack)
    (balancer,) = stack.cloud.load_balancers.get_all()
    assert balancer.load_balancer_type.name == "lb11"
    assert balancer.private_net[0].ip.startswith("10.0.1.")
    assert [target.use_private_ip for target in balancer.targets] == [True]
    (volume,) = stack.cloud.volumes.get_all()
    assert volume.labels["cluster"] == "addons"
    assert volume.size == 12
    # A drain waits for these volumes to detach.
    client = KubernetesApi(stack.outputs()["kubeconfig"])
    assert client.volumes_of(client.all(Pod, "default")) == {volume.name}
    eventually(
        "it is attached", lambda: client.attached_volumes("addons-worker-1") == {volume.name}
    )


def test_add_ons_are_disabled_only_when_nothing_needs_them(stack: Stack) -> None:
    (volume,) = stack.cloud.volumes.get_all()
    disable_addons(stack, *ADDON_SETTINGS)
    for arguments in (["preview"], ["up", "--yes", "--skip-preview"]):
        refused = stack.run(*arguments)
        assert refused.code != 0
        assert "oxide:addons.cloudController cannot be disabled" in refused.text
        assert "default/web" in refused.text
        assert "oxide:addons.csi cannot be disabled" in refused.text
        assert volume.name in refused.text
        assert TRACEBACK not in refused.text
    assert "hcloud-csi" in stack.helm("list", "--namespace", "kube-system", "--short")

    stack.kubectl("delete", "-f", str(stack.project / "web.yaml"), "--grace-period=1")
    eventually("the load balancer is gone", lambda: not stack.cloud.load_balancers.get_all())
    eventually("the volume is released", lambda: volume_states(stack) == {volume.id: "released"})
    assert stack.oxide("volumes", "delete", str(volume.id), "--yes").returncode == 0
    eventually("the volume is gone", lambda: not stack.cloud.volumes.get_all())
    eventually(
        "nothing of it is left in Kubernetes", lambda: not objects(stack, "persistentvolumes")
    )
    stack.up()
    assert stack.helm("list", "--namespace", "kube-system", "--short").split() == ["cilium"]
    assert stack.ok("preview").changes == {}


def test_nodes_that_registered_without_a_cloud_controller_are_initialised_later(
    stack: Stack,
) -> None:
    stack.set("workers", "2")
    stack.up()
    assert "providerID" not in stack.nodes()["addons-worker-2"]["spec"]
    enable_addons(stack, "cloudController", "csi")
    stack.up()
    assert stack.nodes()["addons-worker-2"]["spec"]["providerID"].startswith("hcloud://")
    assert len(stack.consistent_nodes()) == 3
    assert stack.ok("preview").changes == {}


def test_the_printed_commands_bring_a_released_volume_back_or_delete_it(stack: Stack) -> None:
    def deploy() -> None:
        stack.apply(*database("mistake"))
        stack.kubectl("rollout", "status", "deployment/mistake", "--timeout=180s")

    def delete() -> None:
        stack.kubectl("delete", "deployment,pvc", "mistake")

    def current_volume() -> str:
        pv = stack.kubectl("get", "pvc", "mistake", "-o=jsonpath={.spec.volumeName}")
        return stack.kubectl("get", "pv", pv, "-o=jsonpath={.spec.csi.volumeHandle}")

    def printed(volume: str) -> list[str]:
        """Return the commands that reconnect and delete it, once it is released and detached."""
        pattern = rf"`(\S*oxide reconnect {volume})`.*`(\S*oxide volumes delete {volume})`"
        return list(eventually("it is released", lambda: re.search(pattern, diagnosis())).groups())

    def diagnosis() -> str:
        return stack.diagnose().stdout

    def run(command: str) -> int:
        script = f'eval "$(bin/oxide access)"\n{command}'
        return run_shell(stack.lab, stack.project, script, "yes\n").returncode

    deploy()
    original = current_volume()
    delete()
    reconnection, outdated_deletion = printed(original)
    status = stack.oxide("status", "--timeout=20")
    assert status.returncode == 0, status.stdout
    assert re.search(r"unused volumes: .* \d\.\d\d EUR", status.stdout)
    assert run(reconnection) == 0
    assert run(outdated_deletion) != 0
    deploy()
    assert current_volume() == original

    delete()
    reconnection, _ = printed(original)
    deploy()
    empty = current_volume()
    assert run(reconnection) == 0
    assert current_volume() == original != empty

    _, deletion = printed(empty)
    assert run(f"{deletion} {original}") != 0
    assert run(deletion) == 0
    assert volume_states(stack) == {int(original): "bound"}

    delete()
    assert run(printed(original)[1]) == 0
    eventually("the PVs are gone", lambda: not objects(stack, "persistentvolumes"))
    assert stack.cloud.volumes.get_all() == []
    assert "unused volumes" not in diagnosis() + stack.oxide("status", "--timeout=20").stdout


def test_a_pvc_that_is_created_again_is_announced_with_its_old_volume(stack: Stack) -> None:
    def declare(*parts: str) -> None:
        program.write_text("".join([original, *parts]))

    def commands(text: str) -> list[str]:
        return re.findall(r"`(\S*oxide reconnect [^`]*)`", text)

    program = stack.project / "__main__.py"
    original = program.read_text()
    stack.apply(*database("again"))
    stack.kubectl("rollout", "status", "deployment/again", "--timeout=180s")
    (volume,) = stack.cloud.volumes.get_all()
    stack.kubectl("delete", "deployment,pvc", "again")
    eventually("it is released", lambda: volume_states(stack) == {volume.id: "released"})
    chart = stack.project / "again"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: again, version: 1.0.0}")
    (chart / "templates" / "db.yaml").write_text(yaml.safe_dump_all(database("again")))

    for source in (OWN_CHART, OWN_CLAIM.format(name="again")):
        declare(source)
        assert len(commands(" ".join(plan_of(stack)["claims"]))) == 1
        assert commands(stack.ok("preview").text)
    (command, *_) = commands(stack.ok("up", "--yes", "--skip-preview").text)
    assert run_shell(stack.lab, stack.project, command, "yes\n").returncode == 0
    eventually("the PVC has it", lambda: volume_states(stack) == {volume.id: "bound"})

    declare()
    stack.up()
    eventually("it is released", lambda: volume_states(stack) == {volume.id: "released"})
    assert stack.oxide("volumes", "delete", str(volume.id), "--yes").returncode == 0


def test_the_plan_says_what_becomes_of_the_volumes_of_deleted_pvcs(stack: Stack) -> None:
    def set_policy(pv: str, policy: str) -> None:
        patch = {"spec": {"persistentVolumeReclaimPolicy": policy}}
        stack.kubectl("patch", "pv", pv, "-p", json.dumps(patch))

    def deploy(name: str) -> str:
        for manifest in database(name):
            stack.apply({**manifest, "metadata": {**manifest["metadata"], "namespace": "doomed"}})
        stack.kubectl("-n=doomed", "rollout", "status", f"deployment/{name}", "--timeout=180s")
        return stack.kubectl("-n=doomed", "get", "pvc", name, "-o=jsonpath={.spec.volumeName}")

    program = stack.project / "__main__.py"
    original = program.read_text()
    program.write_text(original + OWN_CLAIM.format(name="own") + OWN_NAMESPACE)
    stack.up()
    kept, lost = deploy("kept"), deploy("lost")
    set_policy(lost, "Delete")
    program.write_text(original + OWN_CLAIM.format(name="renamed"))
    claims = plan_of(stack)["claims"]
    program.write_text(original)
    stack.up()
    eventually("one volume is left", lambda: len(stack.cloud.volumes.get_all()) == 1)
    (volume,) = stack.cloud.volumes.get_all()
    set_policy(kept, "Delete")
    eventually("the PVs are gone", lambda: not objects(stack, "persistentvolumes"))

    cause = "is deleted, because Namespace doomed is deleted. Its volume"
    assert [line.partition(" (docs/")[0] for line in claims] == [
        "PVC default/own is replaced. It has no volume",
        f"PVC doomed/kept {cause} (PV {kept}) keeps its data, but a new PVC does not get it by itself",
        f"PVC doomed/lost {cause} (PV {lost}) is deleted with all its data",
    ]
    assert volume.labels["pv-name"] == kept


def test_the_plan_tells_kept_pvcs_of_charts_from_doubtful_ones(stack: Stack) -> None:
    chart = stack.project / "db"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: db, version: 1.0.0}")
    manifests = yaml.safe_dump_all(database("{{ .Release.Name }}"))
    template = "{{ if .Values.persistence }}\n" + manifests + "{{ end }}"
    (chart / "templates" / "db.yaml").write_text(template)
    program = stack.project / "__main__.py"
    original = program.read_text()
    program.write_text(original + OWN_CHARTS)
    stack.up()
    for pv in stack.kubectl("get", "pv", "-o=name").split():
        stack.kubectl("patch", pv, "-p", '{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}')

    stack.set("controlPlanes", 3)
    grown = plan_of(stack)
    stack.set_all({"controlPlanes": 1, "api.loadBalancer": "public", "api.allowPublic": True})
    program.write_text(original + OWN_CHARTS.replace("{**values}", '{"persistance": True}'))
    doubtful = plan_of(stack)
    stack.unset("api")
    program.write_text(original)
    stack.up()
    eventually("the PVs are gone", lambda: not objects(stack, "persistentvolumes"))

    assert grown["claims"] == []
    assert not [text for text in grown["others"] if re.search("delete|unknown|wiki", text)]
    assert [line.partition(",")[0] for line in doubtful["claims"]] == [
        "What happens to PVC default/blog is unknown",
        "PVC default/wiki is possibly deleted",
    ]
    assert [text for text in doubtful["others"] if re.search("delete|unknown", text)] == [
        "unknown changes of Chart blog"
    ]


def test_a_talos_upgrade_and_oxide_replace_fail_no_request(stack: Stack) -> None:
    worker = "addons-worker-1"
    deploy_sites(stack, worker, QUICK_CHECKS)
    stack.set("talosVersion", DEFAULT_TALOS_VERSION)

    with no_failed_request(stack):
        update = stack.up()
        before = stack.nodes()[worker]
        replacement = stack.oxide("replace", worker, "--yes")

    assert WARNING not in update.text
    assert DEFAULT_TALOS_VERSION in before["status"]["nodeInfo"]["osImage"]
    assert replacement.returncode == 0, replacement.stderr
    assert worker in stack.consistent_nodes()
    after = stack.nodes()[worker]
    assert after["spec"]["providerID"] == before["spec"]["providerID"]
    assert after["status"]["nodeInfo"]["machineID"] != before["status"]["nodeInfo"]["machineID"]
    assert stack.planned() == {}
    delete_sites(stack)


@only_in_soak
def test_a_node_does_not_keep_the_provider_id_of_an_earlier_server(stack: Stack) -> None:
    name = "addons-worker-2"

    def provider_id() -> str | None:
        node = stack.nodes().get(name)
        return node and node["spec"].get("providerID", "")

    def scale_controller(replicas: int) -> None:
        controller = "deployment/hcloud-cloud-controller-manager"
        stack.kubectl("-n", "kube-system", "scale", controller, f"--replicas={replicas}")

    # A running controller might delete the Node before the new server takes it over.
    scale_controller(0)
    eventually("the controller has stopped", lambda: "hcloud-cloud" not in _system_pods(stack))
    old_id = provider_id()
    stack.cloud.servers.get_by_name(name).delete().wait_until_finished()
    with ThreadPoolExecutor() as threads:
        update = threads.submit(stack.ok, "up", "--refresh", "--yes", "--skip-preview")
        eventually("the Node is new", lambda: update.done() or provider_id() == "", 300)
        scale_controller(1)
        update.result()
    new_id = f"hcloud://{stack.cloud.servers.get_by_name(name).id}"
    assert provider_id() == new_id

    stale = stack.nodes()[name]
    stale["spec"]["providerID"] = old_id
    stale["metadata"] = {"name": name, "labels": stale["metadata"]["labels"]}
    stack.kubectl("delete", "node", name)
    (file := stack.project / "node.json").write_text(json.dumps(stale))
    stack.kubectl("create", "-f", str(file))
    (finding,) = (
        finding
        for finding in json.loads(stack.diagnose("--json").stdout)
        if "provider" in finding["problem"]
    )
    run_printed_command(stack, finding["next_step"])
    eventually("the Node has its server's ID", lambda: provider_id() == new_id)
    eventually("the node is Ready", lambda: name in stack.ready_nodes())


def _system_pods(stack: Stack) -> str:
    return stack.kubectl("-n", "kube-system", "get", "pods", "-o", "name")


@only_in_soak
def test_conflicts_fail_the_preview_and_its_commands_resolve_them(stack: Stack) -> None:
    stack.kubectl("-n", "kube-system", "create", "deployment", "metrics-server", "--image=own")
    enable_addons(stack, "metricsServer")
    first = "addons.csi.values.storageClasses[0]"
    stack.set_all({f"{first}.name": "hcloud-volumes", f"{first}.reclaimPolicy": "Delete"})
    stack.set(f"{first}.defaultStorageClass", "true")
    dropped = stack.run("preview")
    assert dropped.code != 0
    (entry, *_) = re.findall(r"add (\{.*\}) to the list", dropped.text)
    classes = [{"name": "hcloud-volumes", "reclaimPolicy": "Delete", "defaultStorageClass": True}]
    settings = {
        **ADDON_SETTINGS["csi"],
        "values": {"storageClasses": [*classes, json.loads(entry)]},
    }
    file = stack.project / f"Pulumi.{stack.name}.yaml"
    content = yaml.safe_load(file.read_text())
    (key,) = (key for key in content["config"] if key.endswith(":addons"))
    content["config"][key]["csi"] = settings
    file.write_text(yaml.safe_dump(content))

    refused = stack.run("preview")

    assert refused.code != 0
    for setting in ("metricsServer", "csi"):
        run_printed_command(stack, refused.text.partition(f"oxide:addons.{setting}: ")[2])
    stack.up()
    policies = {
        storage_class["metadata"]["name"]: storage_class["reclaimPolicy"]
        for storage_class in objects(stack, "storageclasses")
    }
    assert policies == {"hcloud-volumes": "Delete", "hcloud-volumes-encrypted": "Retain"}
    assert "metrics-server" in stack.helm("list", "--namespace", "kube-system", "--short")


def test_a_policy_against_the_gateway_crds_fails_the_preview(stack: Stack) -> None:
    api_version = "admissionregistration.k8s.io/v1"
    rule = {
        "apiGroups": ["apiextensions.k8s.io"],
        "apiVersions": ["v1"],
        "operations": ["CREATE", "UPDATE"],
        "resources": ["customresourcedefinitions"],
    }
    specs = {
        "ValidatingAdmissionPolicy": {
            "matchConstraints": {"resourceRules": [rule]},
            "validations": [{"expression": "object.spec.group != 'gateway.networking.k8s.io'"}],
        },
        "ValidatingAdmissionPolicyBinding": {"policyName": "safe", "validationActions": ["Deny"]},
    }
    for kind, spec in specs.items():
        metadata = {"name": "safe"}
        stack.apply({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})
    manifest = gateway_manifest(stack.project)

    def is_denied() -> bool:
        script = f'eval "$(bin/oxide access)"\nkubectl apply --dry-run=server -f {manifest}'
        return "denied" in run_shell(stack.lab, stack.project, script).stdout

    eventually("the policy is in effect", is_denied)
    stack.set_all({"cilium.gatewayApi": "true", "cilium.gatewayApiManifest": str(manifest)})

    refused = stack.run("preview")

    assert refused.code != 0
    run_printed_command(stack, refused.text)
    # The next test installs the CRDs.
    eventually("the policy has no effect", lambda: not is_denied())
    stack.ok("config", "rm", "--path", "cilium.gatewayApi")


def test_the_first_app_tutorial_works_as_printed(stack: Stack) -> None:
    page = (ROOT / "docs" / "first-app.md").read_text()
    stack.set("cilium.gatewayApiManifest", str(gateway_manifest(stack.project)))
    (stack.project / "app.yaml").write_text(recipes.code(page, "yaml")[0])
    # Use local charts, because the lab cannot download them.
    stack.set("addons.cloudController.chart", ADDON_SETTINGS["cloudController"]["chart"])
    official = "oci://quay.io/jetstack/charts/cert-manager"
    assert official in page
    page = page.replace(official, "./lab/charts/cert-manager")

    for commands in recipes.code(page, "bash"):
        process = run_shell(stack.lab, stack.project, commands)
        assert process.returncode == 0, process.stdout

    listed = {
        resource["metadata"]["name"] for resource in objects(stack, "httproutes,clusterissuers")
    }
    assert listed == {"shop", "letsencrypt-http"}
    eventually(
        "the app runs",
        lambda: (
            stack.kubectl("get", "deployment", "shop", "-o", "jsonpath={.status.readyReplicas}")
            == "2"
        ),
    )
    assert run_shell(stack.lab, stack.project, "kubectl delete -f app.yaml").returncode == 0
    assert stack.ok("preview").changes == {}


def test_the_api_server_accepts_the_pvcs_of_the_recipes(stack: Stack) -> None:
    printed = [
        document
        for block in recipes.blocks("yaml")
        for document in yaml.safe_load_all(block.values[0])
        if document.get("kind") == "PersistentVolumeClaim"
    ]
    (file := stack.project / "recipes.yaml").write_text(yaml.safe_dump_all(printed))

    accepted = stack.kubectl("apply", "--dry-run=server", "-o", "name", "-f", str(file))
    assert len(accepted.split()) == len(printed) > 0


@pytest.mark.parametrize(
    ("recipe", "kubectl"),
    [
        (
            "Logging in with OIDC",
            "kubectl --as oidc:dev@example.com --as-group oidc:developers -n apps",
        ),
        ("Creating a kubeconfig for CI", "kubectl --kubeconfig ci.yaml"),
    ],
    ids=["oidc", "ci"],
)
def test_a_recipe_grants_access_to_one_namespace_only(
    stack: Stack, recipe: str, kubectl: str
) -> None:
    def kubectl_output(command: str) -> str:
        return run_shell(stack.lab, stack.project, f"{kubectl} {command}").stdout

    for block in recipes.blocks("yaml"):
        if block.id == recipe and not recipes.settings_of(block.values[0]):
            stack.apply(*yaml.safe_load_all(block.values[0]))
    script = f'eval "$(bin/oxide access)"\n{recipes.commands(recipe)}'
    process = run_shell(stack.lab, stack.project, script)
    assert process.returncode == 0, process.stdout
    namespace = "apps" if "OIDC" in recipe else "shop"
    pod = "run probe --image=nginx --dry-run=server"
    privileged = "pod-security.kubernetes.io/enforce=privileged"

    assert "cannot get resource" in kubectl_output("-n kube-system get secret hcloud")
    assert "cannot list resource" in kubectl_output("-n default get secrets")
    assert "cannot create resource" in kubectl_output(f"-n kube-system {pod}")
    assert "cannot patch resource" in kubectl_output(
        f"label namespace {namespace} {privileged} --overwrite"
    )
    eventually("the namespace accepts a pod", lambda: "pod/probe created" in kubectl_output(pod))
    on_host = """--overrides='{"spec": {"hostNetwork": true}}'"""
    assert "violates PodSecurity" in kubectl_output(f"{pod} {on_host}")


def test_a_destroy_keeps_volumes_and_only_protected_or_foreign_load_balancers(
    stack: Stack,
) -> None:
    deploy_web(stack)
    (volume,) = stack.cloud.volumes.get_all()
    balancer = _protected_load_balancer(stack)
    foreign_id = _foreign_load_balancer(stack)
    stack.set("deletionProtection", "true")
    stack.up()
    plan = stack.oxide("plan", "--refresh").stdout
    assert "Nodes: no changes" in plan
    assert "destroy" not in plan
    assert "will be" not in plan
    stack.set("deletionProtection", "false")
    stack.up()
    refresh_output = stack.ok("refresh", "--yes").text
    assert "will be deleted with the cluster" in refresh_output
    assert f"volume {volume.name} (12 GB) will be kept" in refresh_output
    refused = stack.run("destroy", "--yes", "--skip-preview")
    assert refused.code != 0
    assert "Save it with `bin/oxide secrets --volumes`" in refused.text
    secret = ("secret", "hcloud-csi-encryption", "-o=jsonpath={.data.encryption-passphrase}")
    passphrase = base64.b64decode(stack.kubectl("-n", "kube-system", "get", *secret)).decode()
    assert passphrase not in refused.text
    saved = run_shell(stack.lab, stack.project, "bin/oxide secrets --volumes").stdout
    assert Path(re.search(r"Saved the passphrase in (\S+)\. ", saved)[1]).read_text() == passphrase

    run = stack.destroy()

    assert f"{volume.name} (12 GB)" in run.text
    assert f"hcloud volume delete {volume.id}" in run.text
    assert TRACEBACK not in run.text
    assert stack.resources() == []
    kept, other = sorted(stack.cloud.load_balancers.get_all(), key=lambda balancer: balancer.id)
    assert (kept.id, other.id) == (balancer.id, foreign_id)
    # It keeps its IP address, so DNS records still point to it.
    assert kept.public_net.ipv4.ip == balancer.public_net.ipv4.ip
    assert kept.private_net == []
    assert f"it is kept with its address {kept.public_net.ipv4.ip}" in run.text
    kept.change_protection(delete=False).wait_until_finished()
    assert [remaining.id for remaining in stack.cloud.volumes.get_all()] == [volume.id]
    assert stack.cloud.networks.get_by_name("addons") is None
    assert stack.cloud.servers.get_all(label_selector="cluster=addons") == []


def test_a_dead_cluster_refuses_to_disable_add_ons_but_honors_delete_volumes(
    new_cluster: Callable[..., Stack],
) -> None:
    stack = new_cluster("volumes", "cloudController", "csi")
    before = {volume.id for volume in stack.cloud.volumes.get_all()}
    balancers = {balancer.id for balancer in stack.cloud.load_balancers.get_all()}
    deploy_web(stack)
    assert len(stack.cloud.volumes.get_all()) == len(before) + 1
    api.plan_fault(stack.lab, {"kind": "dead", "server": "volumes-cp-1"})
    disable_addons(stack, "cloudController")
    preview = stack.run("preview")
    assert preview.code != 0
    assert "the cluster does not answer" in preview.text
    enable_addons(stack, "cloudController")

    stack.set("deleteVolumes", "true")
    stack.ok("up", "--yes", "--skip-preview", "--target", "**::*-cloud-cleanup")
    stack.destroy()

    # Objects that others created are kept.
    assert {volume.id for volume in stack.cloud.volumes.get_all()} == before
    assert {balancer.id for balancer in stack.cloud.load_balancers.get_all()} == balancers


def _assert_no_token(stack: Stack) -> None:
    token = stack.lab.token
    state = stack.state()
    assert token not in state
    assert base64.b64encode(token.encode()).decode() not in state
    assert token not in stack.log


def _protected_load_balancer(stack: Stack) -> BoundLoadBalancer:
    """The load balancer of a second Service, protected at Hetzner as the manual advises."""
    (first,) = stack.cloud.load_balancers.get_all()
    stack.kubectl("expose", "pod", "web", "--name=shop", "--type=LoadBalancer", "--port=80")

    def second() -> list[BoundLoadBalancer]:
        return [
            balancer
            for balancer in stack.cloud.load_balancers.get_all()
            if balancer.id != first.id and balancer.private_net and balancer.services
        ]

    (balancer,) = eventually("the second Service has a load balancer", second)
    balancer.change_protection(delete=True).wait_until_finished()
    return balancer


def _foreign_load_balancer(stack: Stack) -> int:
    """A load balancer of another cluster's Service."""
    response = stack.cloud.load_balancers.create(
        name=f"stranger-of-{stack.name}",
        load_balancer_type=LoadBalancerType(name="lb11"),
        location=Location(name="nbg1"),
        labels={"hcloud-ccm/service-uid": "somebody-elses"},
    )
    return int(response.load_balancer.id)
