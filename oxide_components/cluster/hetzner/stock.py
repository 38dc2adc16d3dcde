"""
Finds out which server types Hetzner has in stock.

The only reliable way is to try to create a server, but a failed `hcloud.Server` cannot be retried
with another type in the same run. Oxide therefore first creates temporary trial servers, one for
each new node and all at the same time, and then deletes them. A request that Hetzner rejects is
free. Each trial server that is created is billed for one hour.

The same trial runs before a server is deleted to be replaced, in any pool.
"""

import os
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from hcloud import APIException
from hcloud.actions import ActionFailedException
from hcloud.servers import BoundServer, CreateServerResponse
from hcloud.ssh_keys import SSHKey

from oxide_components.clients.hetzner.api import (
    REQUEST_TIMEOUT,
    cleanup_client,
    explained,
)
from oxide_components.clients.hetzner.client import ACTION_TIMEOUT
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.common.process.progress import log_progress, log_warning, stop_if_interrupted
from oxide_components.engine.command_line import engine_command
from oxide_components.engine.properties import Properties, record
from oxide_components.errors import OxideError
from oxide_components.settings.catalogue import catalogue_of

from .ownership import with_uid_label
from .project import Project
from .temporary_servers import LIMIT_EXCEEDED, delete_all, is_delivered, order

TRIAL: Final = "trial"

IGNORE_STOCK: Final = "OXIDE_IGNORE_STOCK"
"""The environment variable that lets a replacement delete a server without a successful trial."""


def is_stock_ignored() -> bool:
    return os.environ.get(IGNORE_STOCK, "").lower() in ("1", "true")


def refuse_unchecked_replacement(node_name: str) -> None:
    """Raise if `--replace` cannot have had its trial, which needs the engine's command line."""
    if engine_command().operation == "unknown" and not is_stock_ignored():
        raise OxideError(
            f"{node_name} keeps its server: Oxide cannot read Pulumi's command line, which says "
            "whether a replacement must be in stock first. To delete the server anyway, set "
            f"{IGNORE_STOCK}=true in the environment"
        )


class NoTrialServerError(OxideError):
    """Hetzner has delivered no trial server of any type that a node may get."""

    def __init__(self, node: PlannedNode, reason: str) -> None:
        super().__init__(reason)
        self.node = node


class Choice(NamedTuple):
    server_type: str
    is_guess: bool = False
    """Whether a limit of the project allowed no trial."""


@record
class ServerTypesProps(Properties):
    """
    The nodes of one worker pool or of the control plane, and the server types that they may use.
    """

    cluster_name: str
    uid: str | None = None
    pool: str
    nodes: Sequence[PlannedNode] = ()
    server_type: str
    fallback_types: Sequence[str] = ()
    ssh_key_id: str | None = None
    server_urn_prefix: str | None = None
    """Only for `call`: the URN of each node's server, without the node's index at its end."""
    image_id: str | None = None
    """Only for `call`: the image of the new servers."""
    chosen: Mapping[str, str] | None = None
    """The server type to create each node's server with, keyed by the node's index in the pool."""

    @property
    def id(self) -> str:
        return self.pool

    @property
    def trial_labels(self) -> dict[str, str]:
        """
        The labels of the temporary servers that test whether a server type is in stock.

        They include the label that marks the temporary servers for building Talos images. Servers
        with that label are not mistaken for nodes, and are deleted by a destroy.
        """
        labels = with_uid_label(naming.labels(self.cluster_name, pool=self.pool), self.uid)
        return {**labels, naming.LABEL_IMAGE: TRIAL}

    def is_trial(self, server: BoundServer) -> bool:
        """
        Return whether a server was created only to find out which of this pool's server types are
        in stock.
        """
        return bool(self.trial_labels.items() <= server.labels.items())

    def servers(self, timeout: float) -> dict[str, BoundServer]:
        """Return the cluster's servers by the names of their nodes."""
        servers = Project.of(self.run, self.cluster_name, timeout).servers(
            [node.name for node in self.nodes]
        )
        return {naming.node_name(server.name, server.labels): server for server in servers}


def try_types(props: ServerTypesProps, *, must_deliver: bool) -> dict[PlannedNode, Choice]:
    """
    Return for each node the first of its types that Hetzner does not refuse.

    With `must_deliver`, raise NoTrialServerError if a node is unlikely to get a server. Otherwise
    the last type is not tried, and the order of the real server reports any failure.
    """
    delete_trial_servers(props)
    try:
        with explained(f"server types of pool {props.pool}"):
            return _Trial(props, must_deliver=must_deliver).choose()
    finally:
        delete_trial_servers(props)


class _Trial:
    """
    Tests which server types are in stock by creating temporary servers.

    The servers stay powered off and have no IP address. The caller must delete them.
    """

    def __init__(self, props: ServerTypesProps, *, must_deliver: bool) -> None:
        self._props = props
        self._must_deliver = must_deliver
        self._hetzner = Project.of(props.run, props.cluster_name).client
        self._catalogue = catalogue_of(self._hetzner.server_types.get_all())
        self._guesses: dict[PlannedNode, Choice] = {}

    def choose(self) -> dict[PlannedNode, Choice]:
        waiting = list(self._props.nodes)
        left = {node: self._candidates(node.location) for node in waiting}
        while waiting := [node for node in waiting if self._must_deliver or len(left[node]) > 1]:
            orders = self._order_all({node: left[node] for node in waiting})
            waiting = [node for node, order in orders.items() if self._is_sold_out(node, order)]
            for node in waiting:
                left[node].pop(0)
                if not left[node]:
                    tried = " and ".join(self._candidates(node.location))
                    raise NoTrialServerError(
                        node, f"Hetzner refused an order of {tried} in {node.location} (sold out)"
                    )
        return {node: Choice(types[0]) for node, types in left.items()} | self._guesses

    def _order_all(
        self, candidates: Mapping[PlannedNode, Sequence[str]]
    ) -> dict[PlannedNode, CreateServerResponse | None]:
        """Order trial servers. Omit those beyond a project limit, whose stock stays unknown."""
        orders = {}
        for node, types in candidates.items():
            try:
                orders[node] = self._order(node, types[0])
            except APIException as error:
                if error.code != LIMIT_EXCEEDED:
                    raise
                self._guess(node, types, error)
        return orders

    def _guess(self, node: PlannedNode, types: Sequence[str], limit: APIException) -> None:
        """Choose a replacement's type by the stock list, the only hint without an order."""
        available = [name for name in types if self._catalogue.is_available(name, node.location)]
        if self._must_deliver and not available:
            raise NoTrialServerError(
                node,
                f"Hetzner lists {' and '.join(types)} as unavailable, and checking that takes one "
                f"more server than the project's limits allow: {limit}",
            ) from None
        if server := self._props.servers(REQUEST_TIMEOUT).get(node.name):
            likely = available or types
            present = server.server_type.name
            self._guesses[node] = Choice(present if present in likely else likely[0], is_guess=True)

    def _is_sold_out(self, node: PlannedNode, created: CreateServerResponse | None) -> bool:
        try:
            return not (created and is_delivered(created, self._props.urn))
        except ActionFailedException as error:
            if self._must_deliver:
                raise NoTrialServerError(node, f"A trial server failed: {error}") from None
            # Other failures do not show whether the type is in stock, and fallbacks cost more.
            log_warning(
                self._props.urn,
                f"{node.name} gets no fallback type, although its trial server failed: {error}",
            )
            return False

    def _candidates(self, location: str) -> list[str]:
        props = self._props
        orderable = self._catalogue.orderable(props.server_type, props.fallback_types, location)
        return orderable or [props.server_type]

    def _order(self, node: PlannedNode, server_type: str) -> CreateServerResponse | None:
        props = self._props
        stop_if_interrupted("ordering a trial server")
        log_progress(props.urn, f"{node.name}: trying {server_type} in {node.location}")
        name = f"{TRIAL}-{node.name[-naming.MAX_HOSTNAME_LENGTH + len(TRIAL) + 1 :]}"
        keys = [SSHKey(id=int(props.ssh_key_id))] if props.ssh_key_id else []
        return order(
            self._hetzner, name, server_type, node.location, props.trial_labels, keys, public=False
        )


def delete_trial_servers(props: ServerTypesProps) -> None:
    subject = (
        "cannot delete the temporary servers that tested which server types are in stock for pool "
        f"{props.pool}; run the same command again"
    )
    with explained(subject):
        hetzner = cleanup_client(props.run.account, ACTION_TIMEOUT)
        servers = hetzner.servers.get_all(label_selector=f"{naming.LABEL_IMAGE}={TRIAL}")
        delete_all([server for server in servers if props.is_trial(server)], ACTION_TIMEOUT)
