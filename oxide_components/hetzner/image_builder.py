"""Makes Talos snapshots: a small server boots its rescue system, writes the image to its own disk, and goes again."""

import shlex
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from hcloud import APIException, Client
from hcloud.images import BoundImage
from hcloud.servers import BoundServer
from hcloud.ssh_keys import BoundSSHKey

from oxide_components.clients.account import Account
from oxide_components.clients.hetzner_client import ERRORS, by_id
from oxide_components.engine.progress import log_progress, log_warning
from oxide_components.engine.properties import Properties, record
from oxide_components.errors import OxideError
from oxide_components.facts import naming
from oxide_components.facts.image_factory import SCHEMATICS, disk_image, schematic_of

from .api import HetznerError, cleaner, client, explained, look
from .ownership import with_uid
from .project import Project
from .temporary_servers import LIMIT_EXCEEDED, delete_all, is_delivered, order, wait_for_action

_SNAPSHOT_TIMEOUT = 1200.0
"""Seconds that Hetzner may take for the snapshot."""

_OFFERS = 5
"""Offers that are tried of those that Hetzner lists as available, and then of the others."""

_MIN_MEMORY = 2
"""GB that the server needs: the rescue system and the downloaded image are both in memory."""

_CURL: Final = (
    "curl --fail --silent --show-error --location --retry 5 --connect-timeout 30 "
    # The factory builds an image at its first request, and sends nothing meanwhile.
    "--speed-limit 10000 --speed-time 120"
)

_REGISTER: Final = """
{curl} --output /dev/null --data-binary {schematic} {address}
"""

# After a stall, curl starts a file again. Into a pipe it would write the beginning twice.
_WRITE: Final = """
image=$(mktemp)
{curl} --output "$image" {address}
blkdiscard --force /dev/sda || true
xz --decompress < "$image" | dd of=/dev/sda bs=4M conv=fsync status=none
"""


@record
class TalosSource(Properties):
    """What a snapshot is made from, and whose it is."""

    cluster_name: str
    uid: str | None = None
    """The cluster's uid. None where an earlier release has made it."""
    architecture: str
    """Architecture of the servers that boot from it."""
    talos_version: str
    schematic_id: str
    """Schematic of the Image Factory."""
    extensions: Sequence[str] = ()
    """System extensions that make up the schematic. Empty for one that the factory knows."""

    @property
    def name(self) -> str:
        """Name of the server and of the SSH key that make the snapshot."""
        return f"{self.cluster_name}-{self.architecture}"

    @property
    def labels(self) -> dict[str, str]:
        """Labels of the snapshot."""
        return {**with_uid(naming.labels(self.cluster_name), self.uid), **self.content}

    @property
    def content(self) -> dict[str, str]:
        """Those of its labels that tell what is in it."""
        return {
            naming.LABEL_IMAGE: self.architecture,
            "talos-version": self.talos_version,
            # Values end at 63 characters, and a schematic has 64.
            "schematic": self.schematic_id[:32],
        }

    @property
    def address(self) -> str:
        """Address of the image."""
        return disk_image(self.schematic_id, self.talos_version, self.architecture)

    @property
    def script(self) -> str:
        """What a rescue system has to do to write the image to its disk."""
        script = _WRITE.format(curl=_CURL, address=self.address)
        if self.extensions:
            schematic = shlex.quote(schematic_of(self.extensions))
            script = _REGISTER.format(curl=_CURL, schematic=schematic, address=SCHEMATICS) + script
        return script

    def tell(self, doing: str) -> None:
        """Show how far the snapshot is."""
        log_progress(self.urn, f"building Talos {self.talos_version}: {doing}")


def talos_snapshot(source: TalosSource, location: str, recorded: str | None = None) -> str:
    """
    Id of the cluster's snapshot from this source, which is created where there is none, if possible in `location`.

    `recorded` is the one so far. After an error or Ctrl-C nothing is left over, or a warning names it and the next run removes it.
    """
    hetzner, cluster = client(source.run.account), source.cluster_name
    project = Project(cluster, hetzner, source.uid)
    with explained(f"no Talos image for {source.architecture}"):
        _remove_helpers(source.run.account, cluster, source.architecture, source.uid)
        there = hetzner.images.get_all(label_selector=owned_by(cluster, source.architecture))
        if recorded and not there and not project.namesakes():
            raise OxideError(
                f"no Talos image for {source.architecture}: Hetzner shows nothing of the cluster {cluster}; "
                f"check that the token is that of its project ({source.run.account.token_setting})"
            )
        # A run may have ended before it could record what it had made.
        ours = project.certain(there)
        # An earlier release has made these, and only the record tells whose they are.
        unmarked = [one for one in there if naming.LABEL_UID not in one.labels]
        candidates = [*ours, *(one for one in unmarked if str(one.id) == recorded)]
        found = next((one for one in candidates if _is_from(one, source)), None)
        image = found or _create(hetzner, source, location)
        if source.uid and image in ours and image in unmarked:
            image.update(labels=with_uid(image.labels, source.uid))
        _remove_images([one for one in ours if one.id != image.id], source.urn)
    return str(image.id)


def _is_from(image: BoundImage, source: TalosSource) -> bool:
    # The client's own filter by status sends Hetzner the size of a page in its place (hcloud 2.27).
    return bool(image.status == "available" and source.content.items() <= image.labels.items())


def is_gone(account: Account, image_id: str, cluster_name: str, uid: str | None) -> bool:
    """
    Whether the cluster has lost its snapshot: it was removed, or belongs to another cluster of the same name.

    A silent Hetzner, or one that shows nothing at all of the cluster because the token is that of another project, proves no loss.
    """
    try:
        project = Project(cluster_name, look(account), uid)
        if image := by_id(project.client.images, image_id):
            is_ours = image.labels.get(naming.LABEL_UID, uid) == uid
            return not (is_ours and image.status == "available")
        return any(project.owns(one) for _, one in project.namesakes())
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
    """Remove the cluster's snapshots, of all architectures or of one, and what a killed run has left. An earlier release had no uid."""
    try:
        with explained(f"Talos images of {cluster_name}"):
            _remove_helpers(account, cluster_name, architecture, uid)
            hetzner = client(account)
            there = hetzner.images.get_all(label_selector=owned_by(cluster_name, architecture))
            _remove_images(Project(cluster_name, hetzner, uid).certain(there), urn)
    except HetznerError as error:
        raise OxideError(f"{error}; run the same command again") from None


def owned_by(cluster_name: str, architecture: str | None) -> str:
    """Selector of what makes the cluster's snapshots, and of these. No node carries the second label."""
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
                    urn, f"the Talos image {image.id} is protected at Hetzner, and stays: {fix}"
                )
            elif error.code != "not_found":
                raise


def _remove_helpers(
    account: Account, cluster_name: str, architecture: str | None, uid: str | None
) -> None:
    """Remove the servers and SSH keys that make a snapshot, those of a killed run as well."""
    # Hetzner locks a server as long as it copies the disk.
    hetzner = cleaner(account, _SNAPSHOT_TIMEOUT)
    selector = owned_by(cluster_name, architecture)
    kinds = (hetzner.servers, hetzner.ssh_keys)
    there = [one for kind in kinds for one in kind.get_all(label_selector=selector)]
    delete_all(Project(cluster_name, hetzner, uid).certain(there), _SNAPSHOT_TIMEOUT)


def _create(hetzner: Client, source: TalosSource, location: str) -> BoundImage:
    # Its import takes longer than most runs, which make no image, need for all the rest.
    import paramiko

    source.tell("starting a temporary server")
    private_key = paramiko.ECDSAKey.generate()
    public_key = f"{private_key.get_name()} {private_key.get_base64()}"
    try:
        key = hetzner.ssh_keys.create(source.name, public_key, source.labels)
        server = _small_server(hetzner, source, location, key)
        wait_for_action(
            server.enable_rescue("linux64", [key.id]).action, "the rescue system", source.urn
        )
        wait_for_action(server.power_on(), "the server to start", source.urn)
        _write(server, private_key, source)
        wait_for_action(server.power_off(), "the server to stop", source.urn)
        source.tell("creating the snapshot")
        description = f"Talos {source.talos_version} for {source.cluster_name}"
        copied = server.create_image(description, "snapshot", source.labels)
        # Until then the server is locked.
        wait_for_action(copied.action, "the snapshot", source.urn, _SNAPSHOT_TIMEOUT)
        return copied.image
    finally:
        # Whatever happened: a forgotten server costs money.
        try:
            _remove_helpers(
                source.run.account, source.cluster_name, source.architecture, source.uid
            )
        except (*ERRORS, HetznerError) as error:
            fix = f"`hcloud server delete {source.name}`"
            log_warning(source.urn, f"the server {source.name} may be left ({error}): {fix}")


def _small_server(
    hetzner: Client, source: TalosSource, location: str, key: BoundSSHKey
) -> BoundServer:
    """A server that is off: with the smallest disk, because no server with a smaller one boots from the snapshot."""
    offers = [
        (kind, offer)
        for kind in hetzner.server_types.get_all()
        if kind.architecture == source.architecture and kind.memory >= _MIN_MEMORY
        for offer in kind.locations or ()
        if not offer.deprecation
    ]
    listed, unlisted = (
        sorted(
            (kind.disk, one.location.name != location, kind.memory, kind.name, one.location.name)
            for kind, one in offers
            if (one.available is not False) == is_available
        )[:_OFFERS]
        for is_available in (True, False)
    )
    for *_, kind_name, location_name in (*listed, *unlisted):
        try:
            created = order(hetzner, source.name, kind_name, location_name, source.labels, [key])
        except APIException as error:
            if error.code != LIMIT_EXCEEDED:
                raise
            raise OxideError(
                f"no Talos image for {source.architecture}: it takes one more server for a few "
                f"minutes, and the project is at a limit ({error}); request a higher limit in "
                "Hetzner's console, or set talos.image to a snapshot of yours"
            ) from None
        if created and is_delivered(created, source.urn):
            return created.server
    raise OxideError(
        f"no Talos image for {source.architecture}: Hetzner has no small server of that architecture right now; try again "
        "later, or set talos.image to a snapshot of yours"
    )


def _write(server: BoundServer, private_key: Any, source: TalosSource) -> None:
    """Put the image on the server's disk."""
    # It brings paramiko: see `_made`.
    from .rescue_system import run_script

    writes = partial(source.tell, "writes the image to the server's disk")
    if problem := run_script(server, private_key, source.script, source.urn, writes):
        raise OxideError(
            f"no Talos image for {source.architecture}: {source.address} cannot be written to a disk: {problem}; "
            "check talosVersion, talos.extensions and talos.schematicId, or try again later"
        )
