"""
Makes `Cluster` and `WorkerPool` available to Pulumi programs in languages other than Python.

This module generates the Pulumi package schema, and creates the components on request.
"""

from collections.abc import Mapping
from dataclasses import MISSING, is_dataclass
from typing import Any, Final, Literal, cast, get_args, get_origin

import pulumi
from pulumi.provider import ConstructResult

from oxide_components.clients.hetzner.account import account_of
from oxide_components.common.facts import naming
from oxide_components.common.formats.wire_values import with_integers, with_sorted_keys
from oxide_components.components.arguments.spec_types import WorkerPoolSettings
from oxide_components.components.assembly.resource_args import talos_problems
from oxide_components.components.cluster import Cluster
from oxide_components.components.machine_config import dry_run
from oxide_components.components.worker_pool import WorkerPool, WorkerPoolSpec
from oxide_components.engine.dependencies import without_dependencies
from oxide_components.engine.servicer import ComponentInputs
from oxide_components.engine.stack_traces import limited_stack_traces
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.declaration import (
    BOOL_OR_MAPPING,
    INPUT,
    Setting,
    descriptions,
    key_of,
    name_of,
    settings_of,
    unwrapped,
    without_pages,
)
from oxide_components.settings.schema.kinds import FlagValues, ImageReference, PortRange
from oxide_components.settings.schema.settings import Patch, Settings, WorkerPoolConfig

_ANY: Final = {"$ref": "pulumi.json#/Any"}
_TEXT: Final = {"type": "string"}
_SECRET: Final = {"type": "string", "secret": True}

_UNKNOWN: Final = " Unlike most arguments, it can be unknown during a preview."

_NUMBERS_TOO: Final = [get_args(kind)[1:] for kind in (ImageReference, PortRange)]
"""The `Annotated` metadata that identifies string settings which also accept an integer."""

_CLUSTER_OUTPUTS: Final[Mapping[str, Any]] = {
    "endpoint": _TEXT,
    "kubeconfig": _SECRET,
    "providerKubeconfig": {
        **_SECRET,
        "description": "Kubeconfig for a Kubernetes provider. It points to a control plane that is "
        "ready, so the provider needs a fixed clusterIdentifier.",
    },
    "talosconfig": _SECRET,
    "join": {**_ANY, "secret": True, "description": "Data for adding a WorkerPool to the cluster."},
    "nodes": {"type": "array", "items": {"type": "object", "additionalProperties": _TEXT}},
    "adminCidrs": {"type": "array", "items": _TEXT},
    "versions": {"type": "object", "additionalProperties": _TEXT},
}
_POOL_OUTPUTS: Final = {"serverIds": {"type": "array", "items": _TEXT}}


@limited_stack_traces()
def construct(
    name: str, type_token: str, given: ComponentInputs, opts: pulumi.ResourceOptions | None
) -> ConstructResult:
    """
    Create a `Cluster` or `WorkerPool` for a Pulumi program in a language other than Python.

    The resources have the same types and names as in a Python program.
    """
    plain_args = with_sorted_keys(with_integers(given.plain))
    if dry_run.is_requested():
        # Send the secret arguments to `oxide config`, so that it can mask them in its output. The
        # components receive plain values, and so cannot tell which ones are secret.
        dry_run.send(secrets=[plain_args[key] for key in given.secret_keys - {"join"}])
    if type_token == naming.TYPE_WORKER_POOL:
        args = {name_of(key): value for key, value in plain_args.items()}
        join = pulumi.Output.from_input(given["join"]).apply(lambda _: given.plain["join"])
        # The engine skips provider functions whose arguments depend on a component of a YAML
        # program. So only the pool's resources depend on the cluster, and are deleted before it.
        args["join"] = pulumi.Output.secret(without_dependencies(join))
        cluster_of_join: pulumi.Output[Any] = join.apply(lambda _: None)
        after_cluster = pulumi.ResourceOptions(depends_on=[cluster_of_join])
        opts = pulumi.ResourceOptions.merge(opts, after_cluster)
        pool = WorkerPool(name, cast(WorkerPoolSpec, args), opts)
        return ConstructResult(pool.urn, {"serverIds": pool.server_ids})
    account = account_of(opts)
    config = ClusterConfig.of(
        name, plain_args, given.secret_keys, account, form="schema", talos_check=talos_problems
    )
    cluster = Cluster(name, config, opts)
    shown = {**cluster.outputs, "providerKubeconfig": cluster.provider_kubeconfig}
    return ConstructResult(cluster.urn, {name: shown[name] for name in _CLUSTER_OUTPUTS})


def package_schema(version: str) -> dict[str, Any]:
    """Return the schema from which Pulumi generates SDKs and validates programs."""
    types: dict[str, Any] = {}
    pool = {**_properties(WorkerPoolConfig, types), "join": _ANY, "rdns": _TEXT}
    pool["skipNodes"] = {"type": "array", "items": _TEXT}
    texts = descriptions(WorkerPoolSettings) | descriptions(WorkerPoolSpec)
    pool_inputs = {
        key_of(name): {**pool[key_of(name)], "description": text}
        for name, text in texts.items()
        if name not in ("autoscale", "control_plane")
    }
    cluster = _component(Cluster, _properties(Settings, types), _CLUSTER_OUTPUTS)
    workers = _component(WorkerPool, pool_inputs, _POOL_OUTPUTS, "join", "count")
    return {
        "name": "oxide",
        "displayName": "Oxide",
        "description": "Talos Linux Kubernetes clusters on Hetzner Cloud",
        "version": version,
        "types": types,
        "resources": {naming.TYPE_CLUSTER: cluster, naming.TYPE_WORKER_POOL: workers},
    }


def _component(
    component: type, inputs: Mapping[str, Any], outputs: Mapping[str, Any], *required: str
) -> dict[str, Any]:
    return {
        "isComponent": True,
        "description": (component.__doc__ or "").strip().partition("\n")[0],
        "inputProperties": inputs,
        "requiredInputs": list(required),
        "properties": outputs,
        "required": list(outputs),
    }


def _properties(kind: Any, types: dict[str, Any]) -> dict[str, Any]:
    """
    Return the settings of the dataclass `kind` as properties of the Pulumi package schema.

    The object and enum types that these properties refer to are added to `types`.
    """
    texts = descriptions(kind)
    return {
        setting.key: {
            **_type(setting.type, types, setting),
            "description": without_pages(texts[setting.name])
            + _default(setting)
            + _UNKNOWN * (INPUT in setting.notes),
        }
        for setting in settings_of(kind)
    }


def _default(setting: Setting) -> str:
    """
    Return a sentence that states a setting's default, to append to the setting's description.

    The package schema itself declares no defaults, because SDKs would send them as if the user had
    set them.
    """
    value = setting.default
    if value in (MISSING, None, "", ()) or isinstance(value, Mapping) or is_dataclass(value):
        return ""
    shown = list(value) if isinstance(value, tuple) else value
    return f" Default: `{str(shown).lower() if isinstance(value, bool) else shown}`."


def _type(hint: Any, types: dict[str, Any], setting: Setting | None = None) -> dict[str, Any]:
    if hint in (Patch, FlagValues):
        # A patch can be a string or a mapping, and a flag any scalar or a list.
        return dict(_ANY)
    kind, _, notes = unwrapped(hint)
    inner = get_args(kind)
    if is_dataclass(kind):
        reference = {"$ref": f"#/types/{_declared(kind, types)}"}
        switch = BOOL_OR_MAPPING in (*notes, *(setting.notes if setting else ()))
        return {"oneOf": [{"type": "boolean"}, reference]} if switch else reference
    if setting and tuple(remark for remark in setting.notes if remark != INPUT) in _NUMBERS_TOO:
        return {"oneOf": [_TEXT, {"type": "integer"}]}
    if get_origin(kind) is Literal and setting:
        # Declare an enum or a string, so that SDKs list the values but accept any string.
        name = f"{setting.key[0].upper()}{setting.key[1:]}"
        types[f"oxide:index:{name}"] = {**_TEXT, "enum": [{"value": choice} for choice in inner]}
        return {"oneOf": [_TEXT, {"$ref": f"#/types/oxide:index:{name}"}]}
    if get_origin(kind) is tuple:
        return {"type": "array", "items": _type(inner[0], types)}
    if get_origin(kind) is Mapping:
        values = _ANY if inner[1] is Any else _type(inner[1], types)
        return {"type": "object", "additionalProperties": values}
    return {"type": {bool: "boolean", int: "integer"}.get(kind, "string")}


def _declared(kind: Any, types: dict[str, Any]) -> str:
    token = f"oxide:index:{kind.__name__}"
    if token not in types:
        required = [setting.key for setting in settings_of(kind) if setting.default is MISSING]
        properties = _properties(kind, types)
        types[token] = {"type": "object", "properties": properties, "required": required}
    return token
