"""
Builds the Hetzner snapshots from which servers boot Talos.

A temporary server, the builder, boots into Hetzner's rescue system and writes the Talos image to
its own disk. The snapshot is then taken of that disk.
"""

import shlex
from collections.abc import Sequence
from functools import partial
from math import inf
from typing import Any, Final

from hcloud import APIException, Client
from hcloud.actions import ActionFailedException
from hcloud.images import BoundImage
from hcloud.servers import BoundServer
from hcloud.ssh_keys import BoundSSHKey
lazy import paramiko

from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import (
    HetznerError,
    cleanup_client,
    client,
    explained,
    lookup_client,
)
from oxide_components.clients.hetzner.client import ERRORS, by_id
from oxide_components.common.facts import naming
from oxide_components.common.facts.hetzner_limits import ZONES
from oxide_components.common.facts.image_factory import SCHEMATICS, disk_image, schematic_of
from oxide_components.common.process.progress import (
    log_info,
    log_progress,
    log_warning,
    stop_if_interrupted,
)
from oxide_components.engine.properties import Properties, record
from oxide_components.errors import OxideError
from oxide_components.settings.catalogue import catalogue_of
lazy from oxide_components.clients.hetzner import rescue_system

from .ownership import with_uid_label
from .project import Project
from .temporary_servers import LIMIT_EXCEEDED, delete_all, is_delivered, order, wait_for_action

_SNAPSHOT_TIMEOUT = 1200.0
"""The timeout in seconds for Hetzner to create the snapshot."""

_SMALL_DISK = 80
"""The disk size in GB of the default server type, on which a snapshot should be able to boot."""

_MIN_MEMORY = 2
"""
The minimum memory in GB of the temporary server that builds a snapshot. Both the rescue system and
the downloaded image are kept in memory.
"""

# The long stall is for the Image Factory, which sends no data while it builds a new image.
# `--retry` repeats no broken transfer, and `--retry-all-errors` would also repeat a 404 (exit 22).
_REQUEST: Final = """
request() {
    for pause in 0 1 5 15; do
        sleep $pause
        curl --fail --silent --show-error --location --retry 5 --connect-timeout 30 \\
            --speed-limit 10000 --speed-time 120 "$@" && return
        [ $? != 22 ] || return 22
    done
    return 1
}
"""

_REGISTER: Final = """
request --output /dev/null --data-binary {schematic} {address}
"""

# Download to a file: curl restarts after a stall, which would duplicate data in a pipe.
_WRITE: Final = """
image=$(mktemp)
request --output "$image" {address}
blkdiscard --force /dev/sda || true
xz --decompress < "$image" | dd of=/dev/sda bs=4M conv=fsync status=none
"""


@record
class TalosSource(Properties):
    """The Talos version, schematic and architecture of a snapshot, and the cluster that owns it."""

    cluster_name: str
    uid: str | None = None
    """The cluster's unique ID, or None if an older Oxide release created the snapshot."""
    architecture: str
    """The CPU architecture of the snapshot."""
    talos_version: str
    schematic_id: str
    """The ID of the Image Factory schematic."""
    extensions: Sequence[str] = ()
    """
    The Talos system extensions in the schematic. If there are any, the schematic is registered with
    the Image Factory before the download. Empty if the Image Factory already knows the schematic.
    """

    @property
    def name(self) -> str:
        """
        The Hetzner name of both the temporary server that builds the snapshot and its SSH key.
        """
        return f"{self.cluster_name}-{self.architecture}"

    @property
    def labels(self) -> dict[str, str]:
        """Labels of the snapshot."""
        return {**with_uid_label(naming.labels(self.cluster_name), self.uid), **self.content}

    @property
    def content(self) -> dict[str, str]:
        """The labels that describe the snapshot's content: architecture, version and schematic."""
        return {
            naming.LABEL_IMAGE: self.architecture,
            naming.LABEL_TALOS: self.talos_version,
            # Label values are limited to 63 characters, and a schematic ID has 64.
            naming.LABEL_SCHEMATIC: self.schematic_id[:32],
        }

    @property
    def address(self) -> str:
        """The download URL of the disk image."""
        return disk_image(self.schematic_id, self.talos_version, self.architecture)

    @property
    def script(self) -> str:
        """The shell script that writes the image to the disk from the rescue system."""
        script = _WRITE.format(address=self.address)
        if self.extensions:
            schematic = shlex.quote(schematic_of(self.extensions))
            script = _REGISTER.format(schematic=schematic, address=SCHEMATICS) + script
        return _REQUEST + script

    def tell(self, doing: str) -> None:
        """Log the progress of building the snapshot."""
        log_progress(self.urn, f"building Talos {self.talos_version}: {doing}")


def talos_snapshot(source: TalosSource, location: str, recorded: str | None = None) -> str:
    """
    Return the ID of the cluster's Talos snapshot for `source`, and build the snapshot if it does
    not exist. The cluster's other snapshots of the same architecture are deleted.

    `recorded` is the snapshot ID in the Pulumi state. The build uses a temporary server, in
    `location` if possible. That server is deleted afterwards, even after an error or Ctrl-C. If its
    deletion fails, a warning is logged and the next run deletes it.
    """
    hetzner = client(source.run.account)
    cluster = source.cluster_name
    project = Project(cluster, hetzner, source.uid)
    with explained(f"no Talos image for {source.architecture}"):
        _remove_helpers(source.run.account, cluster, source.architecture, source.uid)
        existing = hetzner.images.get_all(label_selector=owned_by(cluster, source.architecture))
        if recorded and not existing and not project.namesakes():
            raise OxideError(
                f"no Talos image for {source.architecture} was built, because the Hetzner project "
                f"has no resources of the cluster {cluster}. Check that the token belongs to the "
                f"right project ({source.run.account.token_setting})"
            )
        # Look for a snapshot that an interrupted run created but did not record.
        ours = project.certain(existing)
        # Snapshots from earlier releases have no uid, so only the recorded ID proves ownership.
        unmarked = [snapshot for snapshot in existing if naming.LABEL_UID not in snapshot.labels]
        candidates = [*ours, *(snapshot for snapshot in unmarked if str(snapshot.id) == recorded)]
        reusable = next((snapshot for snapshot in candidates if _is_from(snapshot, source)), None)
        image = reusable or _create(hetzner, source, location)
        if source.uid and image in ours and image in unmarked:
            image.update(labels=with_uid_label(image.labels, source.uid))
        _remove_images([snapshot for snapshot in ours if snapshot.id != image.id], source.urn)
    return str(image.id)


def _is_from(image: BoundImage, source: TalosSource) -> bool:
    # Check the status here, because the hcloud client's status filter is broken: it sends the page
    # size in place of the status (hcloud 2.27).
    return bool(image.status == "available" and source.content.items() <= image.labels.items())


def is_gone(account: Account, image_id: str, cluster_name: str, uid: str | None) -> bool:
    """
    Return whether the cluster's snapshot was deleted or belongs to another cluster.

    Return false if Hetzner is unreachable. Also return false if the project has no resources of the
    cluster at all, because the token may then belong to another project.
    """
    try:
        project = Project(cluster_name, lookup_client(account), uid)
        if image := by_id(project.client.images, image_id):
            is_ours = image.labels.get(naming.LABEL_UID, uid) == uid
            return not (is_ours and image.status == "available")
        return any(project.owns(namesake) for _, namesake in project.namesakes())
    except (*ERRORS, OxideError):
        return False


def remove_snapshots(
    account: Account,
    cluster_name: str,
    architecture: str | None = None,
    *,
    uid: str | None,
    urn: str | None,
) -> None:
    """
    Delete the cluster's Talos snapshots, and any temporary servers left over from building them.

    If `architecture` is None, the snapshots of all architectures are deleted. `uid` is the
    cluster's unique ID, or None if an older Oxide release created the cluster without one.
    """
    try:
        with explained(f"Talos images of {cluster_name}"):
            _remove_helpers(account, cluster_name, architecture, uid)
            hetzner = client(account)
            existing = hetzner.images.get_all(label_selector=owned_by(cluster_name, architecture))
            _remove_images(Project(cluster_name, hetzner, uid).certain(existing), urn)
    except HetznerError as error:
        raise OxideError(f"{error}; run the same command again") from None


def owned_by(cluster_name: str, architecture: str | None) -> str:
    """
    Return the Hetzner label selector for the cluster's Talos snapshots, and for the temporary
    servers and SSH keys that build them. The servers of the cluster's nodes do not match it.
    """
    image = f"{naming.LABEL_IMAGE}={architecture}" if architecture else naming.LABEL_IMAGE
    return f"{naming.LABEL_CLUSTER}={cluster_name},{image}"


def _remove_images(images: Sequence[BoundImage], urn: str | None) -> None:
    for image in images:
        try:
            image.delete()
        except APIException as error:
            if error.code == "protected":
                fix = f"`hcloud image disable-protection {image.id} delete` lets you delete it"
                log_warning(
                    urn,
                    f"the Talos image {image.id} was not deleted, because it is protected at "
                    f"Hetzner: {fix}",
                )
            elif error.code != "not_found":
                raise


def _remove_helpers(
    account: Account, cluster_name: str, architecture: str | None, uid: str | None
) -> None:
    """
    Delete the temporary servers and SSH keys that are used to build snapshots, including any that a
    killed run has left behind.
    """
    # Use a long timeout: Hetzner locks a server while it takes the snapshot.
    hetzner = cleanup_client(account, _SNAPSHOT_TIMEOUT)
    selector = owned_by(cluster_name, architecture)
    kinds = (hetzner.servers, hetzner.ssh_keys)
    existing = [*kind.get_all(label_selector=selector) for kind in kinds]
    delete_all(Project(cluster_name, hetzner, uid).certain(existing), _SNAPSHOT_TIMEOUT)


def _create(hetzner: Client, source: TalosSource, location: str) -> BoundImage:
    """Build the snapshot, with a second builder if the first does not reach the rescue system."""
    try:
        return _build(hetzner, source, location)
    except rescue_system.NoRescueSystemError as error:
        log_info(source.urn, f"{source.name}: {error}. Trying again with a new temporary server")
        was_silent = isinstance(error, rescue_system.SilentServerError)
    try:
        return _build(hetzner, source, location)
    except rescue_system.NoRescueSystemError as error:
        fix = "Run `pulumi up` again later"
        if was_silent and isinstance(error, rescue_system.SilentServerError):
            fix = (
                f"Check that this machine may connect to port {rescue_system.RESCUE_PORT} and run "
                "`pulumi up` again"
            )
        raise OxideError(
            f"no Talos image for {source.architecture}: the second temporary server failed too "
            f"({error}). {fix}, or set talos.image to your own snapshot"
        ) from None


def _build(hetzner: Client, source: TalosSource, location: str) -> BoundImage:
    source.tell("starting a temporary server")
    private_key = paramiko.ECDSAKey.generate()
    public_key = f"{private_key.get_name()} {private_key.get_base64()}"
    try:
        key = hetzner.ssh_keys.create(source.name, public_key, source.labels)
        server = _small_server(hetzner, source, location, key)
        # hcloud annotates the key IDs as strings, but the API takes integers.
        rescue = server.enable_rescue("linux64", [key.id])  # type: ignore[list-item]
        wait_for_action(rescue.action, "the rescue system", source.urn)
        wait_for_action(server.power_on(), "the server to start", source.urn)
        _write(server, private_key, source)
        wait_for_action(server.power_off(), "the server to stop", source.urn)
        source.tell("creating the snapshot")
        description = f"Talos {source.talos_version} for {source.cluster_name}"
        copied = server.create_image(description, "snapshot", source.labels)
        # The server is locked until the snapshot is finished.
        wait_for_action(copied.action, "the snapshot", source.urn, _SNAPSHOT_TIMEOUT)
        return copied.image
    finally:
        # Always clean up: a leftover server costs money.
        try:
            _remove_helpers(
                source.run.account, source.cluster_name, source.architecture, source.uid
            )
        except (*ERRORS, HetznerError) as error:
            fix = f"`hcloud server delete {source.name}`"
            log_warning(
                source.urn, f"the temporary server {source.name} may still exist ({error}): {fix}"
            )


def _small_server(
    hetzner: Client, source: TalosSource, location: str, key: BoundSSHKey
) -> BoundServer:
    """Create the temporary server that builds the snapshot, powered off, and return it."""

    def delivered(server_type: str, at: str) -> BoundServer | None:
        stop_if_interrupted("ordering a temporary server")
        try:
            created = order(hetzner, source.name, server_type, at, source.labels, [key])
        except APIException as error:
            if error.code != LIMIT_EXCEEDED:
                raise
            raise OxideError(
                f"no Talos image for {source.architecture}: building it needs one more server for "
                f"a few minutes, but the project is at a limit ({error}); request a higher limit "
                "in Hetzner's console, or set talos.image to your own snapshot"
            ) from None
        return created.server if created and is_delivered(created, source.urn) else None

    for offer in _offers(hetzner, source.architecture, location):
        try:
            server = delivered(*offer)
        except ActionFailedException:
            # The type is not sold out, so order it once more.
            server = delivered(*offer)
        if server:
            return server
    raise OxideError(
        f"no Talos image for {source.architecture}: Hetzner refused every server type of that "
        "architecture; try again later, or set talos.image to your own snapshot"
    )


def _offers(hetzner: Client, architecture: str, location: str) -> list[tuple[str, str]]:
    """
    Return the server types and locations to try for the builder. A refused order is free.

    Small disks come first, because a snapshot boots only on servers whose disk is at least as
    large as the disk that it was taken from.
    """
    server_types = hetzner.server_types.get_all()
    prices = catalogue_of(server_types).prices
    ranks = {}
    for kind in server_types:
        fits = kind.architecture == architecture and kind.memory >= _MIN_MEMORY
        for offer in kind.locations or ():
            if fits and not offer.deprecation:
                at = offer.location.name
                ranks[kind.name, at] = (
                    max(kind.disk, _SMALL_DISK),
                    ZONES.get(at) != ZONES.get(location),
                    kind.disk,
                    at != location,
                    prices.get((kind.name, at), inf),
                )
    return sorted(ranks, key=lambda offer: ranks[offer])


def _write(server: BoundServer, private_key: Any, source: TalosSource) -> None:
    """Write the Talos image to the server's disk."""
    writes = partial(source.tell, "writing the image to the server's disk")
    if problem := rescue_system.run_script(server, private_key, source.script, source.urn, writes):
        fix = "Run `pulumi up` again"
        if rescue_system.is_rejected_download(problem):
            fix = "Check talosVersion, talos.extensions and talos.schematicId, or try again later"
        raise OxideError(
            f"no Talos image for {source.architecture}: downloading {source.address} and writing "
            f"it to a disk failed ({problem}). {fix}"
        )
