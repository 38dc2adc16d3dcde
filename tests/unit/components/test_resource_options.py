"""Pulumi's resource options on the public components."""

from collections.abc import Callable
from typing import Any

import pulumi
import pytest

import oxide_components as oxide
from tests.support.composed_cluster import ADMINS
from tests.support.recording import JOIN, record

pytestmark = pytest.mark.usefixtures("offline")

PARTS = ["network", "firewall", "image", "secrets", "cp", "worker", "cilium"]
UNPROTECTED = {"deletion_protection": False, "credentials": {"generation": 2}}


def _composed(name: str, **options: Any) -> None:
    """Declare a composed cluster in which the component `name` has the options."""
    opts = dict.fromkeys(PARTS) | {name: pulumi.ResourceOptions(**options)}
    parts = {
        "network": oxide.Network("network", {}, opts["network"]),
        "firewall": oxide.Firewall("firewall", {"admin_cidrs": ADMINS}, opts["firewall"]),
        "image": oxide.Image("image", {}, opts["image"]),
        "secrets": oxide.TalosSecrets("secrets", {}, opts["secrets"]),
    }
    plane = oxide.ControlPlane("cp", {**parts, **UNPROTECTED, "count": 3}, opts["cp"])
    oxide.WorkerPool("worker", {"control_plane": plane, "count": 1}, opts["worker"])
    oxide.CiliumRelease("cilium", {"control_plane": plane}, opts["cilium"])


def _cluster(name: str, **options: Any) -> None:
    oxide.Cluster(name, {**UNPROTECTED, "admin_cidrs": ADMINS}, pulumi.ResourceOptions(**options))


def _joined(name: str, **options: Any) -> None:
    join = {**JOIN, "name": "options"}
    oxide.WorkerPool(name, {"join": join, "count": 1}, pulumi.ResourceOptions(**options))


COMPONENTS = {
    **dict.fromkeys(PARTS, _composed),
    "whole": _cluster,
    "joined": _joined,
}
each_component = pytest.mark.parametrize(("name", "declare"), COMPONENTS.items(), ids=COMPONENTS)


@each_component
def test_protect_covers_every_child(name: str, declare: Callable[..., None]) -> None:
    registrations = record(lambda: declare(name, protect=True)).registrations
    components = (
        resource for resource in registrations if resource.name == name and not resource.custom
    )
    (component,) = (
        resource for resource in components if resource.type != "oxide:index:Operations"
    )

    children = [resource for resource in registrations if f"{component.type}$" in resource.urn]
    assert children
    assert [child.name for child in children if not child.protect] == []


def test_protected_secrets_protect_the_rotated_cas() -> None:
    def in_protected_parent() -> None:
        options = pulumi.ResourceOptions(protect=True)
        _composed(
            "secrets", parent=pulumi.ComponentResource("test:index:Keep", "keep", {}, options)
        )

    assert record(lambda: _composed("secrets", protect=True)).named("cp-authorities").protect
    assert record(in_protected_parent).named("cp-authorities").protect
    assert not record(lambda: _composed("network", protect=True)).named("cp-authorities").protect


@pytest.mark.slow
@each_component
def test_an_option_that_pulumi_ignores_causes_one_warning(
    name: str, declare: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    logged: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: logged.append(text))

    record(lambda: declare(name, ignore_changes=["count"]))

    (warning,) = (text for text in logged if "resource option" in text)
    assert f" {name}: the resource option ignore_changes has no effect on a component" in warning


@pytest.mark.parametrize(
    "option",
    [
        {"replace_on_changes": ["count"]},
        {"delete_before_replace": True},
        {"custom_timeouts": pulumi.CustomTimeouts(create="1h")},
        {"import_": "12"},
    ],
    ids=lambda option: next(iter(option)),
)
def test_each_ignored_resource_option_is_named_in_a_warning(
    option: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    logged: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: logged.append(text))

    record(lambda: _composed("secrets", **option))

    assert [text.split()[5] for text in logged if "resource option" in text] == list(option)
