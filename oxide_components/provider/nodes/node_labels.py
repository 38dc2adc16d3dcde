"""Keeps the custom Hetzner labels of a node's server as desired. The node is never contacted."""

from collections.abc import Iterator
from contextlib import contextmanager

from oxide_components.clients.hetzner.api import explained
from oxide_components.cluster.hetzner.custom_labels import needs_relabelling, relabel
from oxide_components.cluster.nodes.node_props import NodeProps
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.engine.properties import is_known


def label_changes(olds: NodeProps, news: NodeProps) -> Iterator[str]:
    """Describe the change of a server's custom labels, if there is one. This sends no request."""
    recorded = olds.hetzner_labels or {}
    desired = news.hetzner_labels or {}
    if olds.server_id != news.server_id:
        return
    if not is_known(desired):
        yield "the Hetzner labels of its server are not known until the update"
    elif recorded != desired:
        yield "changes the Hetzner labels of its server"
    elif desired and olds.run.is_update and Servers(olds).are_known():
        # The run has already listed the servers, to read their journals.
        server = Servers(olds).by_id().get(olds.server_id)
        if server and needs_relabelling(server, recorded, desired):
            yield "restores the Hetzner labels of its server"


def apply_labels(news: NodeProps, previous: NodeProps | None) -> None:
    """
    Set a server's custom labels.

    `previous` is the record of the same server, if there is one.
    """
    recorded = previous.hetzner_labels if previous else None
    desired = news.hetzner_labels
    if not (recorded or desired):
        return
    servers = Servers(news)
    if news.server_id not in servers.by_id():
        servers.listed()
    listed = servers.by_id().get(news.server_id)
    if listed and needs_relabelling(listed, recorded, desired):
        with journal_locked(news), explained(f"labels of {news.node_name}"):
            if server := servers.fetched(news.node_name, news.server_id):
                servers.keep(news.server_id, relabel(server, recorded, desired))


@contextmanager
def journal_locked(props: NodeProps) -> Iterator[None]:
    """Keep repairs and `oxide replace` from writing the journal during an update of labels."""
    with props.locked(), Activity.of(props).attempts(props.node_name).lock:
        yield
