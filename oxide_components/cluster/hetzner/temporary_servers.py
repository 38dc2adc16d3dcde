"""
Creates and deletes temporary servers, which are not in the Pulumi state.

Oxide uses them to build Talos images and to test whether a server type is in stock.
"""

import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from hcloud import APIException, Client
from hcloud.actions import ActionFailedException, BoundAction
from hcloud.images import Image
from hcloud.locations import Location
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer, CreateServerResponse, ServerCreatePublicNetwork
from hcloud.ssh_keys import BoundSSHKey

from oxide_components.clients.hetzner.api import CLEANUP_GRACE
from oxide_components.clients.hetzner.client import ACTION_TIMEOUT, ERRORS, is_permanent
from oxide_components.clients.hetzner.error_causes import is_out_of_stock
from oxide_components.common.process.progress import is_interrupted, wait_until

LIMIT_EXCEEDED: Final = "resource_limit_exceeded"

_BASE: Final = "debian-13"
"""The OS image of temporary servers. Hetzner requires one, although Oxide does not use it."""


def order(
    hetzner: Client,
    name: str,
    server_type: str,
    location: str,
    labels: Mapping[str, str],
    ssh_keys: Sequence[Any],
    *,
    public: bool = True,
) -> CreateServerResponse | None:
    """
    Ask Hetzner to create a server without starting it. Return Hetzner's response, or None if the
    server type is sold out in that location.
    """
    try:
        return hetzner.servers.create(
            name,
            ServerType(name=server_type),
            Image(name=_BASE),
            # Without an SSH key, Hetzner emails a root password.
            ssh_keys=list(ssh_keys),
            location=Location(name=location),
            labels=dict(labels),
            start_after_create=False,
            public_net=ServerCreatePublicNetwork(enable_ipv4=public, enable_ipv6=public),
        )
    except APIException as error:
        if not is_out_of_stock(error):
            raise
        return None


def is_delivered(created: CreateServerResponse, urn: str | None) -> bool:
    """
    Wait until Hetzner has finished creating a server. Return false if its type is sold out.

    If the creation fails, delete the server. Raise ActionFailedException unless it was sold out.
    """
    try:
        wait_for_action(created.action, f"the server {created.server.name}", urn)
    except ActionFailedException as error:
        delete_all([created.server], ACTION_TIMEOUT)
        if not is_out_of_stock(error):
            raise
        return False
    return True


def wait_for_action(
    action: BoundAction, what: str, urn: str | None, timeout: float = ACTION_TIMEOUT
) -> None:
    """
    Wait until a Hetzner action has succeeded, and raise if it fails or times out.

    This replaces the hcloud client's `wait_until_finished`, which cannot be stopped with Ctrl-C.
    """

    def reason() -> str | None:
        action.reload()
        if action.status == action.STATUS_ERROR:
            raise ActionFailedException(action=action)
        return None if action.status == action.STATUS_SUCCESS else f"{action.progress} %"

    wait_until(what, urn, timeout, reason)


def delete_all(objects: Iterable[BoundServer | BoundSSHKey], timeout: float) -> None:
    """
    Try to delete each of the servers and SSH keys, even if some deletions fail. Then raise the
    first error, if there was one.
    """
    end = time.monotonic() + timeout
    errors = []
    for resource in objects:
        try:
            _delete(resource, end)
        except ERRORS as error:
            errors.append(error)
    if errors:
        raise errors[0]


def _delete(resource: BoundServer | BoundSSHKey, end: float) -> None:
    """
    Delete a server or SSH key. After a transient error, retry until `end`, a `time.monotonic()`
    value.

    This also covers a deletion that Hetzner accepts but whose action then fails.
    """
    while True:
        try:
            deletion = resource.delete()
            if isinstance(deletion, BoundAction):
                deletion.wait_until_finished()
        except ERRORS as error:
            if getattr(error, "code", None) == "not_found":
                return
            if is_permanent(error) or time.monotonic() >= end or is_interrupted(CLEANUP_GRACE):
                raise
        else:
            return
        time.sleep(2)
