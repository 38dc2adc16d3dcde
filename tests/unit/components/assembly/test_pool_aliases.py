"""Every form of a `WorkerPool`'s alias also renames the resources that update its nodes."""

from collections.abc import Callable
from typing import Any

import pulumi
import pytest

import oxide_components as oxide
from oxide_components import testing

OLD = "urn:pulumi:test::project::own:index:Platform$oxide:index:WorkerPool::old"


@pytest.mark.parametrize(
    ("alias", "name"),
    [
        (lambda: OLD, "old-g2-1"),
        (lambda: pulumi.Output.from_input(OLD), "old-g2-1"),
        (lambda: pulumi.Alias(name="old"), "old-g2-1"),
        (lambda: pulumi.Alias(parent=pulumi.ROOT_STACK_RESOURCE), "web-g2-1"),
    ],
    ids=["URN", "output", "name", "parent"],
)
def test_nodes_inherit_the_alias_of_their_pool(
    alias: Callable[[], Any], name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = {}
    register = testing.Recorder.RegisterResource

    def record_request(self: testing.Recorder, request: Any) -> Any:
        if request.aliases and "Operations" in request.parent:
            sent[request.type, request.name] = [
                sent_alias.spec.name for sent_alias in request.aliases
            ]
        return register(self, request)

    def program() -> None:
        parts: Any = {
            "network": oxide.Network("network", {}),
            "firewall": oxide.Firewall("firewall", {}),
            "image": oxide.Image("image", {}),
            "secrets": oxide.TalosSecrets("secrets", {}),
        }
        plane = oxide.ControlPlane("cp", {**parts, "count": 1})
        pool: Any = {"control_plane": plane, "count": 1}
        oxide.WorkerPool("web", pool | {"generation": 2}, pulumi.ResourceOptions(aliases=[alias()]))
        oxide.WorkerPool("web-big", pool)
        oxide.CiliumRelease("cilium", {"control_plane": plane})

    monkeypatch.setattr(testing.Recorder, "RegisterResource", record_request)
    testing.run(program)

    assert sent == {(f"oxide:index:{kind}", "web-g2-1"): [name] for kind in ("Node", "NodeConfig")}
