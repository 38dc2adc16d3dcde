"""Queries a stack's exported state and outputs."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.errors import OxideError

Resource = Mapping[str, Any]
"""A resource in an exported state."""

TYPE_PREFIX: Final = "oxide:index:"


def outputs_of(
    exported: Mapping[str, Any], cluster: str | None, needed: Sequence[str]
) -> dict[str, Any]:
    """
    Return one cluster's outputs from `exported`, which holds all outputs of the stack.

    A program can export a cluster's outputs at the top level, or as a mapping under one name. They
    are recognized by having all keys in `needed`. `cluster` selects a cluster by the name of that
    export or by the cluster's name. If it is None, the stack must have only one cluster.
    """
    missing = [name for name in needed if name not in exported]
    alone = [] if missing else [exported]
    named = {
        name: value
        for name, value in exported.items()
        if isinstance(value, Mapping) and value.keys() >= set(needed)
    }
    if cluster is None:
        matching = alone or [*named.values()]
    elif cluster in named:
        matching = [named[cluster]]
    else:
        every = [*alone, *named.values()]
        matching = [
            candidate for candidate in every if (candidate.get("join") or {}).get("name") == cluster
        ][:1]
    if len(matching) == 1:
        return dict(matching[0])
    if named:
        raise OxideError(
            f"the stack has {'no cluster ' + cluster if cluster else 'several clusters'}; select "
            "one: " + ", ".join(f"--cluster {name}" for name in sorted(named))
        )
    if alone:
        raise OxideError(
            f"the stack has no output for the cluster {cluster}. In the program, export each "
            f'cluster under its name: `pulumi.export("{cluster}", {cluster}.outputs)`'
        )
    raise OxideError(
        f"the stack has no output {missing[0]}; run `pulumi up`. If the output is still missing, "
        "make the program export each key of `cluster.outputs`"
    )


def require_cluster(deployment: Mapping[str, Any]) -> None:
    """Raise OxideError if no update has begun to create a cluster."""
    resources = resources_of(deployment)
    if not of_type(resources, "ClusterIdentity", "Roster", "Node"):
        raise OxideError("the stack has no cluster yet; run `pulumi up`")


def resources_of(deployment: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the resources of an exported state. Empty if the stack was never updated."""
    return deployment.get("deployment", {}).get("resources") or []


def of_type(resources: Iterable[Resource], *types: str) -> list[Resource]:
    """Select resources by type token. The prefix `oxide:index:` is optional."""
    tokens = {token if ":" in token else TYPE_PREFIX + token for token in types}
    return [resource for resource in resources if resource["type"] in tokens]


def identities_of(deployment: Mapping[str, Any]) -> list[Resource]:
    """Return the resources that record each cluster's UID, versions and immutable settings."""
    return of_type(resources_of(deployment), "ClusterIdentity")


def unfinished_clusters(deployment: Mapping[str, Any]) -> list[str]:
    """Name the clusters whose Kubernetes API no update has seen ready."""
    gates = of_type(resources_of(deployment), "ApiGate")
    started = {gate["inputs"]["cluster_name"] for gate in gates}
    names = (identity["inputs"]["cluster_name"] for identity in identities_of(deployment))
    return [name for name in names if name not in started]


def preview_needs_api(deployment: Mapping[str, Any]) -> bool:
    """Return whether the program renders charts or looks up Kubernetes objects."""
    return any(map(_needs_api, resources_of(deployment)))


def _needs_api(resource: Resource) -> bool:
    module, _, kind = resource["type"].partition(":")
    is_rendered = kind.startswith(("helm.sh/v3:Chart", "helm.sh/v4:", "yaml/v2:", "kustomize/v2:"))
    return bool(module == "kubernetes" and (is_rendered or resource.get("external")))


def is_secret(value: Any) -> bool:
    return isinstance(value, dict) and value.keys() >= {*SECRET_SIGNATURE, "plaintext"}


def secret_value(secret: Mapping[str, str]) -> Any:
    """Decode a secret in a state from `--show-secrets`."""
    return json.loads(secret["plaintext"])


def unwrapped(value: Any) -> Any:
    """Recursively replace secrets with their plain values, in a state from `--show-secrets`."""
    if isinstance(value, list):
        return [unwrapped(entry) for entry in value]
    if not isinstance(value, dict):
        return value
    if is_secret(value):
        return unwrapped(secret_value(value))
    return {key: unwrapped(entry) for key, entry in value.items()}


def apis_of(
    deployment: Mapping[str, Any], timeout: float = 10
) -> Iterator[tuple[str, KubernetesApi]]:
    """Yield the name and an API client of each bootstrapped cluster in an exported state.

    The state must have been exported with `--show-secrets`.
    """
    for gate in of_type(resources_of(deployment), "ApiGate"):
        # Skip a cluster whose kubeconfig an older release stored in a different format.
        with suppress(OxideError, OSError, KeyError, TypeError, ValueError):
            kubeconfig = secret_value(gate["inputs"]["kubeconfig"])
            yield gate["inputs"]["cluster_name"], KubernetesApi(kubeconfig, timeout)
