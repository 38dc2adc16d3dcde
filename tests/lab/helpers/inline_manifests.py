"""A namespace that Talos creates from an inline manifest, and Talos' inventory of such objects."""

import json
from collections.abc import Callable, Mapping

from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack

INVENTORY = "talos-bootstrap-manifests-inventory"

NAMESPACE = "first-day"
NAMESPACE_KEY = f"_{NAMESPACE}__Namespace"
"""Its key in the inventory."""


def manifest_patch(name: str, manifest: Mapping[str, object]) -> str:
    """A config patch with one inline manifest."""
    inline = {"name": name, "contents": json.dumps(manifest)}
    return json.dumps({"cluster": {"inlineManifests": [inline]}})


NAMESPACE_PATCH = manifest_patch(
    NAMESPACE, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}
)


def inventory(kubectl: Callable[..., str]) -> set[str]:
    """Keys of the inventory; empty if there is none."""
    get = ("get", "configmap", INVENTORY, "--ignore-not-found", "-o", "jsonpath={.data}")
    return set(json.loads(kubectl("-n", "kube-system", *get) or "{}"))


def remove_namespace_patch(stack: Stack, key: str) -> None:
    """Put a Secret into the namespace, then remove the patch that this key of the stack holds."""
    eventually("the namespace in the inventory", lambda: NAMESPACE_KEY in inventory(stack.kubectl))
    stack.kubectl("-n", NAMESPACE, "create", "secret", "generic", "orders")
    stack.unset(key)
    stack.up()

    # In this state, `talosctl upgrade-k8s` prunes the namespace by default.
    manifests = stack.talosctl("-n", "10.0.0.11", "get", "manifests")
    assert "11-core-dns" in manifests
    assert f"99-{NAMESPACE}" not in manifests
    assert NAMESPACE_KEY in inventory(stack.kubectl)
    assert_namespace_is_intact(stack)


def assert_namespace_is_intact(stack: Stack) -> None:
    phase = stack.kubectl("get", "namespace", NAMESPACE, "-o", "jsonpath={.status.phase}")
    assert phase == "Active"
    stack.kubectl("-n", NAMESPACE, "get", "secret", "orders")
