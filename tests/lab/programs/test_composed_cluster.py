"""
The life of examples/from-components, installed from a wheel outside the checkout.

The tests build on each other. A soak has three control planes, and upgrades the cluster.
"""

import json
import re
from collections.abc import Iterator

import pytest

from lab.instance import Lab
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION
from tests.lab.helpers import node_events
from tests.lab.helpers.examples import example_stack, set_as_in_readme, virtualenv_with
from tests.lab.helpers.packages import wheel_of_checkout
from tests.lab.helpers.rollouts import temporary_settings
from tests.lab.helpers.stacks import HEALTHY, SERVER, TRACEBACK, Run, Stack, ready_rows, run_shell
from tests.lab.helpers.upgrade_results import running_versions, touched
from tests.support import ROOT
from tests.support.patch_settings import document
from tests.support.soak import SOAK, only_in_soak

OLD_KUBELET = "ghcr.io/siderolabs/kubelet:v1.35.4"
CONTROL_PLANES = [f"composed-cp-{index}" for index in range(1, 4 if SOAK else 2)]
WORKERS = [f"composed-worker-{index}" for index in (1, 2, 3)]
NODES = [*CONTROL_PLANES, *WORKERS]
PATCH = {"machine": {"nodeLabels": {"example.com/patched": "true"}}}
BEFORE_UPGRADE = {
    "talosVersion": "v1.15.0",
    "kubernetesVersion": "1.35.4",
    "patches[0]": json.dumps(document("KubeletConfig", image=OLD_KUBELET)),
}
WITHOUT_UPGRADE = {
    "talosVersion": DEFAULT_TALOS_VERSION,
    "kubernetesVersion": DEFAULT_KUBERNETES_VERSION,
    "patches[0]": json.dumps(PATCH),
}
MOVED = """\
import pulumi
parent = pulumi.ComponentResource("own:index:Platform", "platform")
moved = lambda name: pulumi.ResourceOptions(parent=parent, aliases={}.get(name))
"""
OWN_PROVIDER = """\
import pulumi_kubernetes
options = pulumi.ResourceOptions(depends_on=[plane, pool])
pulumi_kubernetes.Provider("own", kubeconfig=plane.kubeconfig, opts=options)
"""
OWN_SERVERS = """\
import pulumi_hcloud as hcloud
bastion, database = (
    hcloud.Server(
        name, name=name, server_type="cx23", image="debian-13", location="nbg1",
        networks=[{"subnet_id": network.worker_subnet_id}],
    )
    for name in ("bastion", "database")
)
"""


@pytest.fixture(scope="module")
def stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    folder = tmp_path_factory.mktemp("composed")
    virtualenv = virtualenv_with(wheel_of_checkout(folder / "wheel"), folder / "venv")
    stack = example_stack(lab, "from-components", folder, virtualenv, "composed")
    stack.create(
        {
            "adminCidrs[0]": "127.0.0.0/8",
            "ciliumChart": str(ROOT / "lab" / "charts" / "cilium"),
            "controlPlanes": len(CONTROL_PLANES),
            **(BEFORE_UPGRADE if SOAK else WITHOUT_UPGRADE),
            "deletionProtection": False,
        }
    )
    set_as_in_readme(stack, "from-components")
    stack.up()
    yield stack
    stack.discard()


def test_the_workers_scale_from_two_to_three(stack: Stack) -> None:
    assert stack.consistent_nodes() == NODES[:-1]
    # Only a suspected rename makes the program read the state through this provider.
    assert "pulumi:providers:pulumi" not in {resource["type"] for resource in stack.resources()}

    stack.set("workers", 3)
    stack.up()

    assert stack.consistent_nodes() == NODES


def test_a_provider_that_depends_on_a_growing_pool_does_not_block_a_target(stack: Stack) -> None:
    program = stack.project / "__main__.py"
    text = program.read_text()
    program.write_text(text.replace("oxide.WorkerPool", "pool = oxide.WorkerPool") + OWN_PROVIDER)
    with temporary_settings(stack, {"workers": 4}):
        preview = stack.run("preview", "--target", "**Firewall**")
    program.write_text(text)

    assert preview.code == 0, preview.text


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        ((), "is not part of a complete cluster"),
        (('config.require("absent")',), "Missing required configuration variable"),
        (("raise SystemExit(0)",), "is not part of a complete cluster"),
        (("oxide.CiliumRelease", "oxide.WorkerPool"), "The pool worker has nodes"),
    ],
    ids=["no Cilium", "an error", "an exit with 0", "a late pool"],
)
def test_an_incomplete_program_changes_nothing_even_without_a_preview(
    stack: Stack, lines: tuple[str, ...], error: str
) -> None:
    program = stack.project / "__main__.py"
    text = program.read_text()
    calls = {line.partition("(")[0]: line for line in text.splitlines()}
    start = text.partition("oxide.WorkerPool")[0]
    program.write_text(start + "\n".join(calls.get(line, line) for line in lines))
    before = len(stack.resources())
    order = node_events.last_order(stack.lab)
    run = Stack(stack.lab, stack.project, stack.name).run("up", "--yes", "--skip-preview")
    program.write_text(text)

    assert run.code != 0
    assert error in run.text
    assert TRACEBACK not in run.text
    assert touched(stack, order) == set()
    assert len(stack.resources()) == before


def test_the_complete_program_succeeds_after_the_incomplete_ones(stack: Stack) -> None:
    stack.up()

    assert stack.consistent_nodes() == NODES


@only_in_soak
def test_a_new_talos_kubernetes_server_type_and_patch_reach_every_node(stack: Stack) -> None:
    stack.set_all(
        {
            "talosVersion": DEFAULT_TALOS_VERSION,
            "kubernetesVersion": DEFAULT_KUBERNETES_VERSION,
            "controlPlaneServerType": "cx43",
            "workerServerType": "cx43",
            "patches[1]": json.dumps(PATCH),
        }
    )
    servers = _server_ids(stack)
    start = node_events.last_order(stack.lab)
    plan = stack.oxide("plan", "--json")
    update = stack.up()

    assert f"KubeletConfig.image: {OLD_KUBELET} is ignored" in update.text
    assert plan.returncode == 0, plan.stderr
    assert {step["node"] for step in json.loads(plan.stdout)["nodes"]} >= {*NODES}
    assert running_versions(stack) == dict.fromkeys(NODES, DEFAULT_TALOS_VERSION)
    for node in stack.nodes().values():
        assert node["status"]["nodeInfo"]["kubeletVersion"] == f"v{DEFAULT_KUBERNETES_VERSION}"
        assert node["metadata"]["labels"]["example.com/patched"] == "true"
    assert {server.server_type.name for server in stack.cloud.servers.get_all()} == {"cx43"}
    assert _server_ids(stack) == servers
    # Each node is back in service before the next one is drained.
    events = node_events.of_stack(stack, "cordon", "uncordon", after=start)
    turns = [(event.node, event.kind) for event in events]
    assert turns == [(node, kind) for node in NODES for kind in ("cordon", "uncordon")]


def test_access_status_and_plan_work(stack: Stack) -> None:
    shown = run_shell(
        stack.lab, stack.project, 'eval "$(.venv/bin/oxide access)"\nkubectl get nodes'
    )
    status = stack.oxide("status")
    plan = stack.oxide("plan", "--detailed-exitcode")

    assert ready_rows(shown.stdout) == len(NODES), shown.stdout
    assert status.returncode == 0, status.stdout + status.stderr
    assert all(node in status.stdout for node in CONTROL_PLANES)
    assert plan.returncode == 0, plan.stdout + plan.stderr
    assert "no changes" in plan.stdout


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (("config", WORKERS[0]), "example.com/patched"),
        (("diagnose",), HEALTHY),
        (("secrets",), "bootstraptoken"),
    ],
    ids=["config", "diagnose", "secrets"],
)
def test_config_diagnose_and_secrets_work(
    stack: Stack, command: tuple[str, ...], expected: str
) -> None:
    process = stack.oxide(*command)
    # Keep the secrets out of a failure's report.
    is_shown = expected in process.stdout

    assert (process.returncode, is_shown) == (0, True), process.stderr


def test_the_preview_rejects_a_new_cidr_and_a_conversion_to_cluster(stack: Stack) -> None:
    program = stack.project / "__main__.py"
    text = program.read_text()
    program.write_text(text.replace('config.get("podCidr")', '"10.8.0.0/16"'))
    changed = stack.run("preview")
    program.write_text('import oxide_components\n\noxide_components.Cluster("composed")\n')
    converted = Stack(stack.lab, stack.project, stack.name).run("preview")
    program.write_text(text)

    assert 0 not in (changed.code, converted.code)
    assert "10.0.128.0/17 cannot become 10.8.0.0/16" in changed.text
    assert TRACEBACK not in changed.text
    assert "composed is the name of a cluster that has servers" in converted.text


def test_new_secrets_are_rejected_even_without_a_preview(stack: Stack) -> None:
    program = stack.project / "__main__.py"
    text = program.read_text()
    program.write_text(text.replace('TalosSecrets("secrets"', 'TalosSecrets("keys"'))
    run = stack.run("up", "--yes", "--skip-preview")
    program.write_text(text)
    secrets = [
        resource["urn"] for resource in stack.resources() if resource["type"].endswith(":Secrets")
    ]

    assert run.code != 0
    assert "TalosSecrets keys: this would create new CAs" in run.text
    assert TRACEBACK not in run.text
    assert [urn.rpartition("::")[2] for urn in secrets] == ["secrets"]


def test_one_pool_replaces_another_only_with_the_line_that_the_error_prints(stack: Stack) -> None:
    program = stack.project / "__main__.py"
    text = program.read_text()
    renamed = text.replace('WorkerPool("worker"', 'WorkerPool("other"')
    program.write_text(renamed)
    refused = stack.run("preview")
    (line,) = {*re.findall(r"`(oxide\.WorkerPool.*)`", refused.text)}
    program.write_text(renamed.replace("oxide.CiliumRelease", f"{line}\noxide.CiliumRelease"))
    planned = stack.planned()
    program.write_text(text)

    assert refused.code != 0
    assert planned["create", SERVER] == planned["delete", SERVER] == len(WORKERS)


def test_the_aliases_that_the_preview_names_move_the_components(stack: Stack) -> None:
    program = stack.project / "__main__.py"
    (plane,) = (
        resource["urn"]
        for resource in stack.resources()
        if resource["type"].endswith(":ControlPlane")
    )
    text = program.read_text()
    for old, new in {
        'TalosSecrets("secrets")': 'TalosSecrets("keys", opts=moved("keys"))',
        'Network("network", ': 'Network("net", opts=moved("net"), ',
        '"worker", ': '"web", name="worker", opts=moved("web"), ',
        '    "cp",\n': '    "plane",\n    opts=moved("plane"),\n',
    }.items():
        assert old in text
        text = text.replace(old, new)
    aliases = {"plane": [plane]}

    def preview() -> Run:
        program.write_text(MOVED.format(aliases) + text)
        return stack.run("preview")

    while (run := preview()).code:
        match = re.search(r'\w+ (\w+):? (?:this )?would create .*aliases=\["(.+?)"\]', run.text)
        assert match, run.text
        assert match[1] not in aliases, run.text
        aliases[match[1]] = [match[2]]
    servers = _server_ids(stack)
    start = node_events.last_order(stack.lab)
    plan = stack.oxide("plan").stdout
    assert plan.startswith("Nodes: no changes"), plan
    stack.up()

    assert aliases.keys() == {"plane", "keys", "net", "web"}
    assert (_server_ids(stack), touched(stack, start)) == (servers, set())
    assert stack.consistent_nodes() == NODES
    assert TRACEBACK not in stack.log


def test_a_destroy_succeeds_with_the_programs_own_servers_in_the_network(stack: Stack) -> None:
    program = stack.project / "__main__.py"
    text = program.read_text().replace("firewall = ", f"{OWN_SERVERS}firewall = ")
    # The firewall depends on the bastion, so Pulumi deletes it after the cluster.
    admins = 'config.get_object("adminCidrs")'
    program.write_text(text.replace(admins, f"[*{admins}, bastion.ipv4_address]"))
    stack.up()
    assert stack.cloud.servers.get_by_name("bastion").private_net

    stack.destroy()

    assert stack.cloud_objects() == {}
    assert stack.cloud.images.get_all(label_selector="cluster=composed") == []
    assert stack.cloud.ssh_keys.get_all() == []
    assert TRACEBACK not in stack.log


def _server_ids(stack: Stack) -> set[str]:
    return {resource["id"] for resource in stack.resources() if resource["type"] == SERVER}
