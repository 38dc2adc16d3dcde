"""
Carries out each value of `backup.restoreFrom` once, and tells when it has not been carried out.

Pulumi saves the inputs of `Bootstrap` only if its update succeeds, so a request in the old inputs
is finished. An update that is killed after the restore saves nothing. A label on the control
planes' servers, which is written before the restore, shows the next update that it has happened.
"""

import hashlib
import shlex
from contextlib import suppress
from dataclasses import replace
from typing import Final

from oxide_components.clients.hetzner.api import HetznerError
from oxide_components.cluster.hetzner.project import Project, add_label
from oxide_components.engine.properties import is_known
from oxide_components.settings.etcd_snapshots import LATEST, is_latest

from .bootstrap_props import BootstrapProps, Servers

LABEL_REQUEST: Final = "oxide/restore-request"

ANOTHER_SNAPSHOT: Final = (
    "set backup.restoreFrom to a different snapshot (docs/restore.md#selecting-the-snapshot), and "
    "run `pulumi up`"
)


def with_request(olds: BootstrapProps | None, news: BootstrapProps) -> BootstrapProps:
    """Identify the requested restore. If it is finished, move the file to `used_snapshot`."""
    news = replace(news, earlier_label=olds.earlier_label if olds else None)
    file = news.restore_from
    if not file:
        servers = olds.list_servers() if olds and olds.control_planes else None
        labels = _labels_of(servers or {})
        return replace(news, earlier_label=" ".join(labels)) if labels else news
    if not is_known(file):
        return news
    news = replace(news, request=_request_of(file))
    if olds and _is_finished(olds, news):
        return replace(news, restore_from=None, used_snapshot=file)
    return news


def record_beginning(props: BootstrapProps) -> None:
    """Ignore a failure: the cluster is down, and only a resumed update needs the label."""
    with suppress(HetznerError):
        servers = Project.of(props.run, props.cluster_name).by_node(props.server_of)
        control_planes = filter(None, (servers.get(node.name) for node in props.control_planes))
        add_label(control_planes, LABEL_REQUEST, _label(props))


def has_begun(props: BootstrapProps) -> bool:
    """Return whether an earlier update has sent this restore to an empty etcd."""
    servers = Project.of(props.run, props.cluster_name).by_node(props.server_of)
    return _label(props) in _labels_of(servers)


def used_notice(file: str) -> str:
    copy = shlex.quote(f"{file.removesuffix('.db')}-again.db")
    return (
        f"backup.restoreFrom is left over from an earlier update, so {file} is not restored again. "
        f"If you do want to return to it, make a copy with `cp {shlex.quote(file)} {copy}`, and run "
        f"`pulumi config set --path backup.restoreFrom {copy}`"
    )


def _request_of(file: str) -> str:
    # `latest` stays the same request when the bucket gets a newer snapshot.
    if is_latest(file):
        return LATEST
    with open(file, "rb") as stream:
        return f"{file} {hashlib.file_digest(stream, 'sha256').hexdigest()}"


def _is_finished(olds: BootstrapProps, news: BootstrapProps) -> bool:
    if olds.request is None and olds.restore_from:
        # Oxide 0.14.0 and older recorded only the file, and did not mark it as the latest.
        return olds.restore_from == news.restore_from or news.request == LATEST
    return olds.request == news.request


def _label(props: BootstrapProps) -> str:
    """Return the label's value, which differs from that of an earlier restore of the same file."""
    return hashlib.sha256(f"{props.request} {props.earlier_label}".encode()).hexdigest()[:16]


def _labels_of(servers: Servers) -> list[str]:
    labels = {server.labels.get(LABEL_REQUEST, "") for server in servers.values()}
    return sorted(filter(None, labels))
