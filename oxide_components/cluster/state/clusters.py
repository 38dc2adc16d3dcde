"""Finds the clusters of a stack: their outputs, their progress and their Kubernetes APIs."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.errors import Form, OxideError

from .recorded_access import reachable_kubeconfig
from .records import (
    ApiGateRecord,
    IdentityRecord,
    OxideProviderRecord,
    ReplacedWorkersRecord,
    RosterRecord,
)
from .resource import RecordedResource
from .resource_types import ResourceType
from .state import State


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


def cluster_name_in(state: State, outputs: Mapping[str, Any]) -> str:
    """Return the name of the cluster that has these stack outputs."""
    return (outputs.get("join") or {}).get("name") or next(iter(state.cluster_names), "")


def unexported_outputs(state: State, name: str, *, partial: bool = False) -> dict[str, Any] | None:
    """
    Take the place of a cluster's outputs with the credentials in its resources.

    Return None if one is missing, unless `partial`.
    """
    kubeconfig = talosconfig = ""
    if partial:
        # A stack with only a `WorkerPool` has it in its last resource, for lack of `ApiGate`.
        pools = [pool for pool in state.of(ReplacedWorkersRecord) if pool.cluster_name == name]
        kubeconfig = pools[0].kubeconfig if pools else ""
    for source in state.cluster_sources:
        if source.cluster_name == name:
            kubeconfig = source.kubeconfig or kubeconfig
            talosconfig = source.talosconfig or talosconfig
    if not (partial or (kubeconfig and talosconfig)):
        return None
    return {
        "kubeconfig": kubeconfig,
        "talosconfig": talosconfig,
        "nodes": [],
        "join": {"name": name},
    }


def require_cluster(state: State) -> None:
    """Raise OxideError if no update has begun to create a cluster."""
    if not state.of(ResourceType.CLUSTER_IDENTITY, ResourceType.ROSTER, ResourceType.NODE):
        raise OxideError("the stack has no cluster yet; run `pulumi up`")


def unfinished_clusters(state: State) -> list[str]:
    """Name the clusters whose Kubernetes API no update has seen ready."""
    started = {gate.cluster_name for gate in state.of(ApiGateRecord)}
    names = (identity.cluster_name for identity in state.of(IdentityRecord))
    return [name for name in names if name not in started]


def uid_of(state: State, cluster: str | None) -> str | None:
    """None for a cluster of another stack, or of a release that gave it no UID."""
    identities = state.of(IdentityRecord)
    return next((identity.uid for identity in identities if identity.cluster_name == cluster), None)


def form_of(state: State, roster: RosterRecord | None) -> Form:
    """Return the form of a cluster's settings, which the provider of its roster has recorded."""
    provider = state.get(roster.provider_urn, OxideProviderRecord) if roster else None
    return provider.form if provider else "stack"


def preview_needs_api(state: State) -> bool:
    """Return whether the program renders charts or looks up Kubernetes objects."""
    return any(map(_needs_api, state.resources))


def _needs_api(resource: RecordedResource) -> bool:
    module, _, kind = resource.type.partition(":")
    is_rendered = kind.startswith(("helm.sh/v3:Chart", "helm.sh/v4:", "yaml/v2:", "kustomize/v2:"))
    return module == "kubernetes" and (is_rendered or resource.is_external)


def apis_of(state: State, timeout: float = 10) -> Iterator[tuple[str, KubernetesApi]]:
    """Yield the name and an API client of each bootstrapped cluster. Needs `--show-secrets`."""
    for gate in state.of(ApiGateRecord):
        # Skip a cluster whose kubeconfig an older release stored in a different format.
        with suppress(OxideError, OSError, KeyError, TypeError, ValueError):
            if gate.kubeconfig:
                kubeconfig = reachable_kubeconfig(state, gate.cluster_name, gate.kubeconfig)
                yield gate.cluster_name, KubernetesApi(kubeconfig, timeout)
