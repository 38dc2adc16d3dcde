"""
The `ServerTypes` resource, which chooses a server type that is in stock for each new server of a
pool with fallback types.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pulumi

from oxide_components.clients.hetzner.api import (
    LOOKUP_TIMEOUT,
    REQUEST_TIMEOUT,
    explained,
)
from oxide_components.clients.hetzner.client import by_id
from oxide_components.cluster.hetzner.stock import (
    IGNORE_STOCK,
    Choice,
    NoTrialServerError,
    ServerTypesProps,
    delete_trial_servers,
    is_stock_ignored,
    try_types,
)
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.hetzner.project import Project
lazy from oxide_components.engine.command_line import engine_command


class ServerTypesLifeCycle(LifeCycle[ServerTypesProps]):
    """
    Chooses the server types for a pool's nodes, and chooses again in every run in which a node has
    no server. It never changes the type of an existing server.
    """

    logs_own_diff = True

    def diff(self, olds: ServerTypesProps, news: ServerTypesProps) -> bool:
        """
        Return whether the nodes or types changed, a node has no server, or a trial server
        was left behind.
        """
        before, after = (
            (props.nodes, props.server_type, props.fallback_types) for props in (olds, news)
        )
        if before != after:
            return True
        with suppress(OxideError):
            servers = olds.servers(LOOKUP_TIMEOUT)
            is_missing = any(node.name not in servers for node in olds.nodes)
            return is_missing or any(map(olds.is_trial, servers.values()))
        return False

    def create(self, props: ServerTypesProps) -> ServerTypesProps:
        """Choose a type for each node without a server. The others keep their fallback type."""
        delete_trial_servers(props)
        servers = props.servers(REQUEST_TIMEOUT)
        has = {name: server.server_type.name for name, server in servers.items()}
        chosen = {name: kind for name, kind in has.items() if kind in props.fallback_types}
        if new := [node for node in props.nodes if node.name not in servers]:
            fresh = try_types(replace(props, nodes=new), must_deliver=False)
            _warn_of_fallbacks(props, fresh)
            chosen |= {node.name: choice.server_type for node, choice in fresh.items()}
        types = {str(node.index): chosen.get(node.name, props.server_type) for node in props.nodes}
        return replace(props, chosen=types)

    def call(self, props: ServerTypesProps) -> dict[str, Any]:
        """Choose types for the servers that `--replace` is about to delete, or refuse it."""
        prefix = props.server_urn_prefix
        command = engine_command()
        named = [node for node in props.nodes if command.replaces(f"{prefix}{node.index}")]
        if not named:
            return {}
        # Return errors as a result, because Pulumi wraps those of a function in its own text.
        try:
            servers = props.servers(REQUEST_TIMEOUT)
            replaced = [node for node in named if node.name in servers]
            _require_image(props)
            types = try_types(replace(props, nodes=replaced), must_deliver=not is_stock_ignored())
        except NoTrialServerError as error:
            name = error.node.name
            return {
                "error": f"{error}, so {name} keeps its server. To reinstall the node on that "
                f"server, run `oxide replace {name}`. To delete the server anyway, set "
                f"{IGNORE_STOCK}=true in the environment"
            }
        except OxideError as error:
            return {"error": str(error)}
        _warn_of_fallbacks(props, types)
        return {"chosen": {str(node.index): choice.server_type for node, choice in types.items()}}

    def delete(self, props: ServerTypesProps) -> None:
        """Delete the trial servers that a killed run has left behind."""
        delete_trial_servers(props)


class ServerTypes(Resource[ServerTypesProps], life_cycle=ServerTypesLifeCycle):
    """
    A resource that chooses the type of each new server in a pool: the preferred type, or a fallback
    type if the preferred one is sold out.
    """

    chosen: pulumi.Output[Mapping[str, str] | None]
    """
    The chosen server type for each node, keyed by the node's index in the pool. None if Pulumi has
    skipped this resource, for example because of `--target`.
    """


def _require_image(props: ServerTypesProps) -> None:
    if props.image_id is None:
        return
    images = Project.of(props.run, props.cluster_name).client.images
    with explained(f"image of pool {props.pool}"):
        if by_id(images, props.image_id or None) is None:
            raise OxideError(
                f"The Talos image of pool {props.pool} does not exist, so no server is replaced. "
                "Check talos.image if it is set, and run `pulumi up` first"
            )


def _warn_of_fallbacks(props: ServerTypesProps, types: Mapping[PlannedNode, Choice]) -> None:
    for node, (kind, is_guess) in types.items():
        if kind != props.server_type:
            reason = f"{props.server_type} is sold out in {node.location}"
            if is_guess:
                reason = "the project's limits leave no room to test the stock"
            log_warning(props.urn, f"{node.name} is ordered as {kind}, because {reason}")
