"""
Collects the components of a composed cluster, such as its `Network` and `ControlPlane`.

Their arguments are converted to the settings of a `Cluster`, and validated together. `steps` then
declares the resources.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any, cast
from weakref import WeakKeyDictionary

import pulumi

from oxide_components.clients.hetzner.account import account_of
from oxide_components.cluster.hetzner.ownership import labelled
from oxide_components.common.facts.naming import TYPE_NETWORK
from oxide_components.components.base.operations import Operations, beside, sibling_urn
from oxide_components.components.control_plane import ControlPlane
from oxide_components.components.guards.update_warnings import with_update_warnings
from oxide_components.components.worker_pool import WorkerPool, open_control_plane
from oxide_components.engine.component import with_run_error
from oxide_components.engine.program_end import keeping_error, running_task
from oxide_components.settings.outputs import hetzner_labels

from .context import Assembly
from .pool_aliases import following
from .specs import LINKS, OPTIONAL_LINKS, Specs

_names: WeakKeyDictionary[Any, dict[str, str]] = WeakKeyDictionary()
"""
The cluster names that each running program has used. Each name maps to the title of its
`ControlPlane`, such as `ControlPlane cp`, for error messages.
"""


@keeping_error()
def compose(cilium_name: str, cilium_spec: Mapping[str, Any]) -> Assembly:
    """
    Validate the components that the spec of a `CiliumRelease` leads to, and return them.

    Raises one RunError that lists the problems of all components.
    """
    title = f"CiliumRelease {cilium_name}"
    plane = open_control_plane(title, cilium_spec)
    account = account_of(plane.options)
    specs = Specs(plane, title)
    specs.read(cilium_spec)
    config = with_run_error(specs.validated)(account)
    _claim_name(config.cluster_name, plane)
    labels = labelled(lambda: cluster.identity.uid, lambda: hetzner_labels(config))
    scope = Operations(plane, with_update_warnings(labels).merge(following(plane.pools))).scope
    links: dict[str, Any] = {key: specs.links.get(key) for key in LINKS}
    omitted = {key: LINKS[key] for key in OPTIONAL_LINKS if not links[key]}
    # A program that forgets to pass its `Network` must not get the default's permanent CIDRs.
    unpassed = [*kind.once_all_attached() for kind in omitted.values()]
    for key, kind in omitted.items():
        name = f"{config.cluster_name}-{key}"
        links[key] = kind.of_cluster(name, beside(plane, kind.type_token, name))
    if "network" not in omitted:
        default_urn = partial(sibling_urn, TYPE_NETWORK, f"{config.cluster_name}-network")
        links["network"].succeed(plane.urn.apply(default_urn))
    # Skip `config.pools[0]`, the default pool of the setting `workers`. It is empty here, and has
    # no component.
    pools = list(zip(cast(list[WorkerPool], plane.pools), config.pools[1:], strict=True))
    cluster = Assembly(
        config=config,
        account=account,
        scope=scope,
        **links,
        control_plane=plane,
        pools=pools,
        depends_on=unpassed or None,
    )
    return cluster


def _claim_name(name: str, plane: ControlPlane) -> None:
    """
    Register a cluster name, and raise RunError if another cluster in this program already uses it.

    This happens easily, because the name of every cluster defaults to the stack's name.
    """
    program = running_task()
    owner = _names.setdefault(program, {}).setdefault(name, plane.title) if program else plane.title
    if owner != plane.title:
        raise pulumi.RunError(
            f"{plane.title}:cluster_name: {name} is also the name of the cluster of {owner}; "
            "set a different cluster_name for each cluster"
        )
