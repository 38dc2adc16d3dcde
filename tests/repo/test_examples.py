"""The Python programs in examples/ under mocks. tests/lab runs them against the lab."""

import json
import re
from functools import partial

import pytest

from oxide_components import testing
from oxide_components.clients.hetzner.api import SERVER
from oxide_components.commands.manual import look_up
from oxide_components.commands.new.first_settings import first_settings
from oxide_components.common.facts.versions import HCLOUD_CCM_CHART_VERSION
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support import ROOT, production_example
from tests.support.recipes import blocks, code
from tests.support.stack_values import raw

EXAMPLES = ROOT / "examples"

SERVERS = {
    "minimal": 2,
    "production": 6,
    "from-components": 5,
    "data-disks": 5,
    "pool-in-another-stack": 2,
    "two-clusters": 10,
    "web": 5,
}
"""How many servers each example declares with only its required settings."""

REQUIRED = {
    "pool-in-another-stack": {"cluster": "organization/prod/prod"},
    "two-clusters": {"secondToken": "planted"},
    "web": {
        "dns:token": "planted-dns-token",
        "dns:zone": "example.com",
        "flux:repository": "https://github.com/example/fleet.git",
    },
}


def _run(example: str, **config: object) -> testing.Recorder:
    if example == "production":
        # The commands in its README add the bucket's keys.
        backup = json.loads(production_example.settings()["backup"])
        backup["bucket"]["secretKey"] = {"secure": "encrypted"}
        config["backup"] = backup
    return testing.run(
        EXAMPLES / example / "__main__.py",
        stack="prod" if example == "production" else None,
        config={**REQUIRED.get(example, {}), **config},
    )


def test_no_new_cluster_depends_on_the_certificate_approver() -> None:
    """Without approved certificates, `kubectl logs` cannot show why a first update has failed."""
    new_project_settings = raw(first_settings({}))
    example_settings = production_example.settings()

    for settings in (new_project_settings, example_settings):
        assert not ClusterConfig.parse(settings, secret_keys=["backup"]).signs_kubelet_certificates


@pytest.mark.slow
@pytest.mark.parametrize("example", SERVERS)
def test_an_example_declares_its_servers_without_a_warning(example: str) -> None:
    stack = _run(example)

    assert len(stack.of_type("hcloud:index/server:Server")) == SERVERS[example]
    # The README of data-disks announces the warning about its volumes.
    announced = [True] if example == "data-disks" else []
    assert ["is not encrypted" in warning for warning in stack.warnings] == announced


def test_the_web_examples_gateway_and_dns_record_share_a_protected_ip() -> None:
    stack = _run("web", location="hel1", workers=1, controlPlanes=1)
    address = stack.named("ingress")
    record = stack.named("wildcard")
    gateway = stack.named("gateway", "kubernetes:gateway.networking.k8s.io/v1:Gateway")
    controller = stack.named("cluster-cloud-controller").inputs["values"]["env"]

    assert gateway.inputs["spec"]["infrastructure"]["annotations"] == {
        "load-balancer.hetzner.cloud/public-net-ipv4": address.id,
        "load-balancer.hetzner.cloud/health-check-interval": "3s",
        "load-balancer.hetzner.cloud/health-check-timeout": "3s",
        "load-balancer.hetzner.cloud/health-check-retries": "3",
    }
    # The first version that knows the annotation.
    assert [*map(int, HCLOUD_CCM_CHART_VERSION.split("."))] >= [1, 39]
    assert record.inputs["records"] == [{"value": stack.outputs["ingressAddress"]}]
    assert address.inputs["location"] == controller["HCLOUD_LOAD_BALANCERS_LOCATION"]["value"]
    assert (address.protect, address.inputs["autoDelete"], address.dependencies) == (
        True,
        False,
        [],
    )
    token_holders = {
        (registration.name, key in registration.secret_inputs)
        for registration in stack.registrations
        for key, value in registration.inputs.items()
        if "planted-dns-token" in str(value)
    }
    assert token_holders == {("dns", True), ("dns-token", True)}


@pytest.mark.slow
def test_the_python_blocks_of_the_manual_run() -> None:
    page = (ROOT / "docs" / "components.md").read_text()
    composed, with_outputs, joining = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    # The change that the manual names for a composed cluster.
    recipe = blocks("python")[0].values[0]
    helpers = recipe.replace("cluster.kubernetes_options", "plane.kubernetes_options")
    with_workloads = f'{composed}\n{helpers}\nnamespace("shop")'

    def servers(text: str) -> int:
        config = {"app:proxy": "http://proxy.example.com"}
        recorder = testing.run(lambda: exec(text, {}), config=config)  # noqa: S102  our own manual
        return len(recorder.of_type("hcloud:index/server:Server"))

    assert list(map(servers, [composed, with_workloads, with_outputs, joining])) == [6, 6, 6, 2]


def test_the_manual_takes_the_admin_cidrs_from_another_stack() -> None:
    (program,) = code(look_up("docs/project.md#overriding-some-settings"), "python")
    office = ["198.51.100.0/24"]
    mocks = testing.Mocks({"organization/office/prod": {"outputs": {"cidrs": office}}})
    run = partial(exec, program, {})

    stack = testing.run(run, config={"workers": 5}, mocks=mocks)

    assert stack.outputs["adminCidrs"] == office
    assert len(stack.of_type(SERVER)) == 8
    assert stack.warnings == []


def test_each_python_example_is_tested_and_has_the_plugin_script_of_the_template() -> None:
    script = (ROOT / "template" / "bin" / "pulumi-resource-oxide").read_text()

    assert {program.parent.name for program in EXAMPLES.glob("*/__main__.py")} == SERVERS.keys()
    for example in SERVERS:
        assert (EXAMPLES / example / "bin" / "pulumi-resource-oxide").read_text() == script
