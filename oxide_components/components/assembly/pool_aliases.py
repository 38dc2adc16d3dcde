"""Passes the aliases of a `WorkerPool` on to its nodes' resources, which are not its children."""

from collections.abc import Sequence
from functools import partial
from typing import Any

import pulumi

from oxide_components.common.formats.urns import name_of
from oxide_components.engine.component import computed
from oxide_components.provider.nodes.node import Node
from oxide_components.provider.nodes.node_config import NodeConfig


def following(pools: Sequence[Any]) -> pulumi.ResourceOptions:
    """
    Return options for `Operations`, whose `Node` and `NodeConfig` resources are named after pools.

    Without an alias, a renamed pool would get new ones, which lack the record of what was applied.
    """

    def aliased(
        args: pulumi.ResourceTransformationArgs,
    ) -> pulumi.ResourceTransformationResult | None:
        if args.type_ not in (Node.type_token, NodeConfig.type_token):
            return None
        for pool in pools:
            given = pool.options and pool.options.aliases
            if given and any(node["resource_name"] == args.name for node in pool.nodes):
                of_node = partial(_node_alias, pool.pulumi_resource_name, args.name)
                aliases = [computed(of_node, alias) for alias in given]
                options = args.opts.merge(pulumi.ResourceOptions(aliases=aliases))
                return pulumi.ResourceTransformationResult(args.props, options)
        return None

    return pulumi.ResourceOptions(transformations=[aliased])


def _node_alias(pool: str, node: str, of_pool: str | pulumi.Alias) -> pulumi.Alias:
    old = name_of(of_pool) if isinstance(of_pool, str) else of_pool.name
    # An alias that changes only the parent has no name.
    return pulumi.Alias(name=old + node.removeprefix(pool) if isinstance(old, str) else node)
