"""The manual's programs that pass arguments create their clusters, with the permanent choices."""

import re
from ipaddress import ip_network

import pytest
from hcloud import Client

from oxide_components.commands.manual import look_up
from tests.lab.helpers.examples import CHARTS
from tests.lab.helpers.hetzner_project import purge_project
from tests.lab.helpers.node_lab import eventually
from tests.support.recipes import code
from tests.support.template import TEMPLATE_POD_CIDR

POD_CIDR = ip_network(TEMPLATE_POD_CIDR)

FOR_THE_LAB = f"""\
import pulumi
import oxide_components as oxide

printed_cluster, printed_release = oxide.Cluster, oxide.CiliumRelease
chart = {{"chart": "{CHARTS / "cilium"}"}}
local = {{"admin_cidrs": ["127.0.0.0/8"], "cilium": chart}}
oxide.Cluster = lambda name, **keywords: printed_cluster(name, **local | keywords)
oxide.CiliumRelease = lambda name, **keywords: printed_release(name, **chart | keywords)
"""
"""The lab can neither download a chart nor look up a public IP address."""

OFFICE = """
import pulumi

pulumi.export("cidrs", ["127.0.0.0/9"])
"""

EXPORTS = """
for name, value in cluster.outputs.items():
    pulumi.export(name, value)
"""


@pytest.fixture(autouse=True)
def _empty_projects(lab):
    """The samples share the names of their clusters."""
    yield
    for token in (lab.token, lab.other_token):
        cloud = Client(token=token, api_endpoint=lab.endpoint, poll_interval=0.1)
        eventually("the project is empty", lambda cloud=cloud: purge_project(cloud))


def _create(stack, section, index=0, ending=""):
    program = code(look_up(section), "python")[index]
    program = re.sub(r"203\.0\.113\.7(/32)?", "127.0.0.0/8", program)
    (stack.project / "__main__.py").write_text(FOR_THE_LAB + program + ending)
    stack.ok("up", "--yes")


def _assert_created(stack, outputs, count):
    for name in ("kubeconfig", "talosconfig"):
        (stack.project / f"{name}.secret").write_text(outputs[name])
    assert len(stack.ready_nodes()) == count
    for node in stack.nodes().values():
        assert ip_network(node["spec"]["podCIDR"]).subnet_of(POD_CIDR)
    for node in outputs["nodes"]:
        config = stack.talosctl("-n", node["privateAddress"], "get", "machineconfig", "-o=yaml")
        assert "provider: luks2" in config


def test_the_composed_cluster(new_stack):
    stack = new_stack("composed-sample")

    _create(stack, "docs/components.md#compose-a-cluster")

    _assert_created(stack, stack.outputs(), 6)
    assert "warning" not in stack.ok("preview", "--expect-no-changes").text


def test_outputs_as_arguments(new_stack):
    stack = new_stack("outputs-sample")
    stack.ok("config", "set", "--secret", "app:proxy", "http://proxy.example.com")

    _create(stack, "docs/components.md#pass-outputs-as-arguments", ending=EXPORTS)

    _assert_created(stack, stack.outputs(), 5)


def test_settings_in_code_and_a_pool_in_another_stack(new_stack):
    stack = new_stack("code-sample")
    _create(stack, "docs/project.md#passing-settings-in-code", ending=EXPORTS)
    pool = new_stack("pool-sample")
    (program,) = code(look_up("docs/components.md#add-a-worker-pool-from-another-stack"), "python")
    program = program.replace("prod/prod", f"oxide/{stack.name}")
    (pool.project / "__main__.py").write_text(program)

    pool.ok("up", "--yes")

    _assert_created(stack, stack.outputs(), 7)


def test_overrides_from_another_stack(new_stack):
    office = new_stack("office-sample")
    (office.project / "__main__.py").write_text(OFFICE)
    office.ok("up", "--yes")
    stack = new_stack("overrides-sample", controlPlanes=1, workers=1, podCidr=str(POD_CIDR))
    stack.unset("adminCidrs")
    (program,) = code(look_up("docs/project.md#overriding-some-settings"), "python")
    program = program.replace("office/prod", f"oxide/{office.name}")
    (stack.project / "__main__.py").write_text(program)

    stack.ok("up", "--yes")

    _assert_created(stack, stack.outputs(), 2)
    assert stack.outputs()["adminCidrs"] == ["127.0.0.0/9"]
    assert "warning" not in stack.ok("preview", "--expect-no-changes").text


def test_several_clusters(new_stack):
    stack = new_stack("several-sample")

    _create(stack, "docs/project.md#several-clusters")

    outputs = stack.outputs()
    _assert_created(stack, outputs["blue"], 6)
    _assert_created(stack, outputs["green"], 5)


def test_a_cluster_in_another_hetzner_project(lab, new_stack):
    stack = new_stack("project-sample")
    stack.ok("config", "set", "--secret", "app:token", lab.other_token)

    _create(stack, "docs/project.md#several-clusters", 1, "cluster = green" + EXPORTS)

    _assert_created(stack, stack.outputs(), 5)
    assert stack.cloud.servers.get_all() == []
