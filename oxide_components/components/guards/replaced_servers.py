"""Checks Hetzner's stock before `pulumi up --replace` deletes a server."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pulumi

from oxide_components.clients.hetzner.api import SERVER
from oxide_components.cluster.hetzner.stock import ServerTypesProps
from oxide_components.common.mocked import is_offline
from oxide_components.engine.component import apply_all, with_run_error
from oxide_components.engine.dependencies import without_dependencies
from oxide_components.engine.properties import dump
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner.server_types import ServerTypes


def replacement_types(
    pool: pulumi.Resource, name_prefix: str, props: ServerTypesProps, after: Any
) -> pulumi.Input[Mapping[str, str]]:
    """
    Return the types for the pool's replaced servers by node index, once `after` has resolved.

    This calls a provider function, because `--target-replace` would skip a resource.
    """
    if pulumi.runtime.is_dry_run() or is_offline():
        # A trial server is billed, and a preview must change nothing.
        return {}

    def call(urn: str, _after: object) -> pulumi.Output[Any]:
        stack, project, pool_type, _ = urn.split("::", 3)
        prefix = f"{stack}::{project}::{pool_type}${SERVER}::{name_prefix}-"
        arguments = {**dump(replace(props, server_urn_prefix=prefix)), "urn": urn}
        options = pulumi.InvokeOutputOptions(parent=pool)
        return pulumi.runtime.invoke_output(
            ServerTypes.type_token, without_dependencies(arguments), options
        )

    answer: pulumi.Output[Any] = apply_all(call, pool.urn, after)
    chosen = answer.apply(with_run_error(_chosen, pool))
    return without_dependencies(pulumi.Output.unsecret(chosen))


def _chosen(answer: Mapping[str, Any] | None) -> Mapping[str, str]:
    # Pulumi turns an empty result into None.
    answer = answer or {}
    if "error" in answer:
        raise OxideError(answer["error"])
    return dict(answer.get("chosen", {}))
