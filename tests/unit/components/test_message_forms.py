"""A program's own messages name a setting in the form in which the user has given it."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pulumi
import pytest
from hcloud.firewalls import FirewallRule

from oxide_components import Cluster, ClusterConfig
from oxide_components.clients.hetzner.api import FIREWALL
from oxide_components.cluster.identity import admin_address
from oxide_components.components.guards import update_warnings
from tests.support.composed_cluster import ADMINS, compose
from tests.support.recording import record, resolve
from tests.support.stack_values import raw

pytestmark = pytest.mark.usefixtures("no_hetzner")

SMALL = {"controlPlanes": 1, "workers": 0}
PROGRAMS: dict[str, Callable[[Any], Any]] = {
    "adminCidrs": lambda cidrs: Cluster(
        "a", ClusterConfig.parse(raw(SMALL | ({"adminCidrs": cidrs} if cidrs else {})), stack="a")
    ),
    "admin_cidrs": lambda cidrs: Cluster("b", {"workers": 0, "admin_cidrs": cidrs}),
    "Firewall.admin_cidrs": lambda cidrs: compose(firewall={"admin_cidrs": cidrs}, pools={}),
}
"""A program of each form, by its name for the same setting."""


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    logged: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: logged.append(text))
    return logged


def test_each_cluster_of_a_program_gets_update_warnings_in_its_own_form(
    monkeypatch: pytest.MonkeyPatch, warnings: list[str]
) -> None:
    hooks = {}

    def record_hook(args: pulumi.ResourceTransformationArgs) -> None:
        if args.type_ == FIREWALL and args.name.endswith("control-plane"):
            (hooks[args.name],) = args.opts.hooks.before_update

    def program() -> None:
        # Tests share the root resource, so a registered transformation would outlive this test.
        monkeypatch.setattr(pulumi.runtime.get_root_resource(), "_transformations", [record_hook])
        for declare in PROGRAMS.values():
            declare(ADMINS)

    async def firewalls(*_: object) -> list[Any]:
        rule = FirewallRule("in", "tcp", ["198.51.100.7/32"], "6443")
        return [SimpleNamespace(id=1, labels={}, rules=[rule])]

    monkeypatch.setattr(update_warnings, "existing", firewalls)
    recorder = record(program)
    warnings.clear()
    for name, hook in hooks.items():
        olds = recorder.named(name, FIREWALL).inputs
        news = {**olds, "rules": [*olds["rules"], {**olds["rules"][0], "port": "22"}]}
        update = pulumi.ResourceHookArgs("", "1", name, FIREWALL, news, olds)
        resolve(pulumi.Output.from_input(hook(update)))

    assert [text.partition("add 198.51.100.7/32 to ")[2] for text in warnings] == list(PROGRAMS)


@pytest.mark.parametrize("setting", PROGRAMS)
def test_a_failed_lookup_of_the_address_names_the_programs_setting(
    monkeypatch: pytest.MonkeyPatch, setting: str
) -> None:
    monkeypatch.setattr(admin_address, "_fetch", lambda _url: "<html>")

    def program() -> None:
        with pytest.raises(pulumi.RunError, match=f"^{setting}: current: "):
            PROGRAMS[setting](["current"])

    record(program)


@pytest.mark.parametrize("setting", PROGRAMS)
def test_the_warning_of_a_new_address_names_the_programs_setting(
    monkeypatch: pytest.MonkeyPatch, warnings: list[str], setting: str
) -> None:
    monkeypatch.setattr(admin_address, "stranger_address", lambda _cidrs: "198.51.100.7")

    record(lambda: PROGRAMS[setting](None))

    assert any(f"set {setting}, or run" in text for text in warnings)


def test_a_key_in_camel_case_does_not_change_how_other_arguments_are_named() -> None:
    with pytest.raises(pulumi.RunError, match="Cluster c:pod_cidr: "):
        record(lambda: Cluster("c", {**SMALL, "pod_cidr": "none"}))
