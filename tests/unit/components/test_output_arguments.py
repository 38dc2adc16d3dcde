"""Pulumi Outputs as arguments: what reaches the resources, and what is rejected."""

import asyncio
import json
from collections.abc import Callable, Iterator
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
import pytest

import oxide_components as oxide
from oxide_components.cluster.machine_config.config_validation import config_refusals
from oxide_components.provider import config_check
from oxide_components.provider.config_check import ConfigCheckLifeCycle, ConfigCheckProps
from oxide_components.settings import outputs
from oxide_components.settings.parsing.report import Report
from oxide_components.settings.schema.declaration import INPUT, settings_of
from oxide_components.settings.schema.settings import Settings
from tests.support import recording
from tests.support.composed_cluster import compose
from tests.support.failed_program import program_failure
from tests.support.output_arguments import (
    PATCH,
    PLANTED,
    Wrap,
    cluster,
    inputs,
    output,
    secret,
    wrapped_arguments,
)
from tests.support.recording import JOIN, record

pytestmark = pytest.mark.usefixtures("offline")

SERVER = "hcloud:index/server:Server"
FIREWALL = "hcloud:index/firewall:Firewall"


def test_outputs_give_the_same_resources_as_plain_values() -> None:
    plain = inputs(cluster(lambda: wrapped_arguments(lambda value: value)))

    assert len(plain) > 50
    assert inputs(cluster(lambda: wrapped_arguments(output))) == plain


def test_the_sample_arguments_cover_every_setting_that_may_be_an_output() -> None:
    def missing(kind: Any, samples: list[dict[str, Any]], prefix: str) -> Iterator[str]:
        for setting in settings_of(kind):
            values = [entry[setting.name] for entry in samples if setting.name in entry]
            if INPUT in setting.notes and "wrapped" not in json.dumps(values):
                yield f"{prefix}{setting.name}"
            elif setting.members:
                yield from missing(setting.type, values, f"{prefix}{setting.name}.")
            elif setting.kind == "array" and setting.entry.members:
                entries = [entry for value in values for entry in value]
                yield from missing(setting.entry.type, entries, f"{prefix}{setting.name}.")

    assert list(missing(Settings, [wrapped_arguments(lambda _: "wrapped")], "")) == []


def test_a_secret_stays_secret_and_hides_nothing_else() -> None:
    def args() -> dict[str, Any]:
        arguments = wrapped_arguments(output)
        arguments["talos"]["patches"]["all"] = [{"machine": {"env": {"TOKEN": secret(PLANTED)}}}]
        arguments["cilium"] = {"values": {"podLabels": {"token": secret(PLANTED)}}}
        arguments["worker_pools"][0]["annotations"] = {"token": secret(PLANTED)}
        arguments["backup"]["bucket"]["prefix"] = secret(PLANTED)
        return arguments

    recorder = cluster(args)
    holders = [
        (resource, key)
        for resource in recorder.registrations
        for key, value in resource.inputs.items()
        if PLANTED in json.dumps(value)
    ]

    assert {resource.type.rpartition(":")[2] for resource, _ in holders} >= {
        "Server",
        "Release",
        "CronJob",
    }
    assert [
        (resource.name, key) for resource, key in holders if key not in resource.secret_inputs
    ] == []
    assert [firewall.secret_inputs for firewall in recorder.of_type(FIREWALL)] == [set(), set()]


def test_only_the_identity_depends_on_the_resources_of_the_outputs() -> None:
    """Pulumi deletes a server before it replaces a resource that one of its inputs came from."""

    def args() -> dict[str, Any]:
        volume_id = hcloud.Volume("own", size=10).id
        return wrapped_arguments(lambda value: volume_id.apply(lambda _: value))

    recorder = cluster(args)

    assert [
        resource.name for resource in recorder.registrations if "own" in resource.dependencies
    ] == ["c-identity"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("args", "problem"),
    [
        (
            lambda: {"admin_cidrs": [output("bastion")]},
            "admin_cidrs[0]: bastion is not a valid CIDR",
        ),
        (lambda: {"admin_cidrs": output(["0.0.0.0/0"])}, "admin_cidrs: 0.0.0.0/0 "),
        (lambda: {"network": {"id": output("x")}}, "network.id: x is not a whole number"),
        (lambda: {"network": {"id": output("")}}, "network.id: an Output has resolved to no"),
        (
            lambda: {"talos": {"patches": {"all": output(None)}}},
            "all: an Output has resolved to no",
        ),
        (
            lambda: {"cilium": {"values": {"a": output(None)}}},
            "values: an Output has resolved to no",
        ),
        (lambda: {"api_hostname": secret(PLANTED)}, "api_hostname: [secret] cannot be kept secret"),
        (lambda: {"talos": {"patches": {"all": [secret(PLANTED)]}}}, "talos.patches.all[0]: "),
        (
            lambda: {"backup": {"bucket": {"bucket": "abc", "endpoint": secret(PLANTED)}}},
            "endpoint: [secret] ",
        ),
        (lambda: {"workers": output(3)}, "workers: an Output is not supported here"),
        (lambda: {"talos": output({})}, "talos: an Output is not supported here"),
        (lambda: {"talos": {"extensions": [output("a/b")]}}, "extensions[0]: an Output is not"),
        (lambda: {"worker_pools": output([])}, "worker_pools: an Output is not supported"),
    ],
)
def test_a_bad_value_fails_before_any_resource(args: Any, problem: str) -> None:
    lines, created = program_failure(lambda: oxide.Cluster("c", args()))

    assert problem in "\n".join(lines)
    assert PLANTED not in "\n".join(lines)
    assert created == []


def test_the_constructor_rejects_a_bad_plain_entry_beside_an_output() -> None:
    def program() -> None:
        with pytest.raises(pulumi.RunError, match=r"admin_cidrs\[0\]: office is not a valid"):
            oxide.Cluster("c", {"admin_cidrs": ["office", output("203.0.113.7")]})

    record(program)


@pytest.mark.slow
def test_a_warning_about_an_output_is_logged_once(monkeypatch: pytest.MonkeyPatch) -> None:
    def warnings(wrap: Wrap) -> list[str]:
        logged: list[str] = []
        monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: logged.append(text))
        cluster(
            lambda: {"admin_cidrs": [wrap("0.0.0.0/1")], "network": {"node_cidr_mask_size": 26}}
        )
        return logged

    assert len(warnings(str)) == 2
    assert warnings(output) == warnings(str)


def test_current_is_recorded_beside_an_output(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("HCLOUD_TOKEN")
    monkeypatch.setattr(
        "oxide_components.components.assembly.foundation.current_cidr", lambda: "192.0.2.9/32"
    )
    recorder = cluster(lambda: {"admin_cidrs": ["current", output("203.0.113.7")]})

    assert recorder.named("c-identity").inputs["allows_current"] is True
    assert "192.0.2.9/32" in json.dumps(recorder.named("c-firewall-worker").inputs["rules"])


def test_a_running_cluster_keeps_a_tolerated_rule_when_it_gets_or_loses_an_output(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    rule = {"protocol": "tcp", "port": 443, "direction": "out", "destination_cidrs": ["0.0.0.0/0"]}
    validated = {"talos_version": "v1.14.9", "contract": "v1.13", "awaits_talosctl": True}

    def props(wrap: Wrap, name: str) -> ConfigCheckProps:
        firewall = {"admin_cidrs": [wrap("203.0.113.7")], "extra_rules": [rule]}
        resource = record(lambda: compose(firewall=firewall)).named(name)
        return ConfigCheckProps(node_profiles=resource.inputs["node_profiles"], **validated)

    # As in a cluster whose servers exist, the settings' own validation only warns.
    monkeypatch.setattr(Report, "problems", lambda *_, **__: ([], []))
    plain = props(str, "c-cp-identity")
    emptied = props(output, "c-cp-identity")
    check = props(output, "c-cp-config-check")
    refusals = {}
    for has_server in (True, False):
        monkeypatch.setattr(config_check, "_may_have_server", lambda _: has_server)  # noqa: B023
        refusals[has_server] = len(list(ConfigCheckLifeCycle().check(None, check)))

    assert refusals == {True: 0, False: 1}
    assert config_refusals(emptied, plain) == []


def with_bastion(address: Callable[[hcloud.Server], Any]) -> None:
    """A composed cluster whose firewall and patch depend on a server in its own network."""
    network = oxide.Network("c-network", {})
    bastion = hcloud.Server(
        "bastion", server_type="cx23", networks=[{"network_id": network.network_id}]
    )
    patch = {"machine": {"env": {"PROXY": bastion.ipv4_address}}}
    firewall = oxide.Firewall("fw", {"admin_cidrs": [address(bastion)]})
    parts = {"image": oxide.Image("image", {}), "secrets": oxide.TalosSecrets("secrets", {})}
    args = {"cluster_name": "c", "count": 1, "cluster_config_patches": [patch]}
    plane = oxide.ControlPlane("cp", {"network": network, "firewall": firewall, **parts, **args})
    oxide.WorkerPool("worker", {"control_plane": plane, "count": 1})
    oxide.CiliumRelease("cilium", {"control_plane": plane})


def test_an_output_can_depend_on_the_network_of_its_own_cluster() -> None:
    recorder = record(lambda: with_bastion(lambda server: server.ipv4_address))
    address = recorder.named("bastion").outputs["ipv4Address"]

    assert f"{address}/32" in recorder.named("fw-worker").inputs["rules"][0]["sourceIps"]
    assert address in recorder.named("worker-1", SERVER).inputs["userData"]
    assert "bastion" in recorder.named("cp-config-check").dependencies


def test_a_bad_output_stops_a_composed_cluster_after_its_network() -> None:
    lines, created = program_failure(lambda: with_bastion(lambda server: server.server_type))

    assert lines[1].startswith("Firewall fw:admin_cidrs[0]: cx23 is not a valid CIDR")
    assert {name for name in created if not name.startswith("c-network")} == {
        "cp-identity",
        "bastion",
    }


def test_a_composed_cluster_without_outputs_has_no_additional_resource() -> None:
    assert record(compose).of_type("oxide:index:ConfigCheck") == []


def test_a_pool_with_join_accepts_and_validates_outputs() -> None:
    def pool(wrap: Wrap, tier: str = "db", count: int = 1) -> None:
        args = {"labels": {"tier": wrap(tier)}, "config_patches": wrap([PATCH])}
        # Pools of one cluster wait for each other, also across tests.
        join = {**JOIN, "name": "outputs"}
        oxide.WorkerPool("batch", {"join": join, "count": count, **args})

    assert inputs(record(lambda: pool(output))) == inputs(record(lambda: pool(lambda value: value)))
    for count in (0, 1):
        lines, created = program_failure(lambda: pool(output, "a b", count))  # noqa: B023
        assert lines[1].startswith('WorkerPool batch:labels.tier: "a b" is not a label value')
        assert created == []


def test_a_preview_names_the_output_that_it_waits_for(monkeypatch: pytest.MonkeyPatch) -> None:
    logged: list[str] = []
    monkeypatch.setattr(outputs, "HINT_AFTER", 0.01)
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: logged.append(text))

    async def slow() -> str:
        while not logged:
            await asyncio.sleep(0.01)
        return "203.0.113.7"

    recording.prepare()
    monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: True)
    args = {"admin_cidrs": [slow()], "network": {"id": output(12)}}
    pulumi.runtime.test(lambda: oxide.ClusterConfig.of("c", args).late)()

    assert logged[0].startswith("Cluster c still waits for the Output in admin_cidrs. ")
