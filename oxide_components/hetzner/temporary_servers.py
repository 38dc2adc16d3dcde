"""Orders and deletes short-lived servers, which are not in the Pulumi state."""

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

from oxide_components.clients.hetzner_client import ERRORS, is_permanent
from oxide_components.engine.progress import is_interrupted, wait_until

from .api import CLEANUP_GRACE

LIMIT_EXCEEDED: Final = "resource_limit_exceeded"

STEP_TIMEOUT = 120.0
"""The timeout in seconds for Hetzner to create, start or stop a server."""

_NO_STOCK: Final = ("resource_unavailable", "placement_error")

_BASE: Final = "debian-13"
"""The image for temporary servers. An order requires one, but it is never booted."""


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
    """Order a server that stays off. Return None if Hetzner has no stock."""
    try:
        return hetzner.servers.create(
            name,
            ServerType(name=server_type),
            Image(name=_BASE),
            # Without a key Hetzner mails a password.
            ssh_keys=list(ssh_keys),
            location=Location(name=location),
            labels=dict(labels),
            start_after_create=False,
            public_net=ServerCreatePublicNetwork(enable_ipv4=public, enable_ipv6=public),
        )
    except APIException as error:
        if error.code not in _NO_STOCK:
            raise
        return None


def is_delivered(created: CreateServerResponse, urn: str | None) -> bool:
    """
    Wait for an ordered server and return whether it was created. Delete it if the order fails.
    """
    try:
        wait_for_action(created.action, f"the server {created.server.name}", urn)
    except ActionFailedException:
        delete_all([created.server], STEP_TIMEOUT)
        return False
    return True


def wait_for_action(
    action: BoundAction, what: str, urn: str | None, timeout: float = STEP_TIMEOUT
) -> None:
    """Wait until an action has succeeded. The client's own wait ignores Ctrl-C."""

    def reason() -> str | None:
        action.reload()
        if action.status == action.STATUS_ERROR:
            raise ActionFailedException(action=action)
        return None if action.status == action.STATUS_SUCCESS else f"{action.progress} %"

    wait_until(what, urn, timeout, reason)


def delete_all(objects: Iterable[BoundServer | BoundSSHKey], timeout: float) -> None:
    """Delete as many of the objects as possible, then raise the first error, if any."""
    end, errors = time.monotonic() + timeout, []
    for one in objects:
        try:
            _delete(one, end)
        except ERRORS as error:
            errors.append(error)
    if errors:
        raise errors[0]


def _delete(one: BoundServer | BoundSSHKey, end: float) -> None:
    """Delete an object, and try again if the deletion starts and fails."""
    while True:
        try:
            deletion = one.delete()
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
