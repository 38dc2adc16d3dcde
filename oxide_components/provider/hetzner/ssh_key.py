"""The `SshKey` resource, which manages the cluster's placeholder key."""

from dataclasses import replace

import pulumi

from oxide_components.clients.hetzner.api import client, explained, lookup_client
from oxide_components.clients.hetzner.client import ERRORS, by_id
from oxide_components.cluster.hetzner.custom_labels import Labels, relabel
from oxide_components.cluster.hetzner.ownership import with_uid_label
from oxide_components.common.facts import naming
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.hetzner.placeholder_key import (
    find_ssh_key,
    public_key,
    remove_ssh_key,
)
lazy from oxide_components.cluster.hetzner.project import Project


@record
class SshKeyProps(Properties):
    """The cluster that owns the placeholder SSH key, and the key's ID."""

    cluster_name: str
    uid: str | None = None
    hetzner_labels: Labels | None = None
    key_id: str = ""
    """The key's ID at Hetzner. Empty if the key could not be created."""

    @property
    def id(self) -> str:
        return self.cluster_name


class SshKeyLifeCycle(LifeCycle[SshKeyProps]):
    """
    Creates the cluster's placeholder SSH key, and recreates it if it has been deleted at Hetzner.

    Hetzner rejects a request to create a server with an SSH key that no longer exists.
    """

    def diff(self, olds: SshKeyProps, news: SshKeyProps) -> bool:
        """
        Return whether the custom labels changed, or the key is missing at Hetzner.

        Return false if Hetzner does not answer, or if the token seems to belong to another project.
        """
        if not olds.key_id or (olds.hetzner_labels or {}) != (news.hetzner_labels or {}):
            return True
        try:
            project = Project(olds.cluster_name, lookup_client(olds.run.account), olds.uid)
            if by_id(project.client.ssh_keys, olds.key_id):
                return False
            return any(project.owns(namesake) for _, namesake in project.namesakes())
        except (*ERRORS, OxideError):
            return False

    def previewed(self, olds: SshKeyProps, news: SshKeyProps) -> SshKeyProps:
        """
        In a preview, assume that the key ID stays the same, because the preview of new servers
        needs a known ID.
        """
        return replace(news, key_id=olds.key_id)

    def create(self, props: SshKeyProps) -> SshKeyProps:
        """
        Create the SSH key at Hetzner, or adopt the key if a killed run has already created it.

        If that fails, log a warning and continue without a key.
        """
        hetzner = client(props.run.account)
        text = public_key(props.cluster_name, props.uid)
        name = f"{props.cluster_name}-no-login-{props.uid or ''}".rstrip("-")
        own = with_uid_label(naming.labels(props.cluster_name), props.uid)
        labels = {**(props.hetzner_labels or {}), **own}
        try:
            key = find_ssh_key(hetzner, text) or hetzner.ssh_keys.create(name, text, labels)
        except ERRORS as error:
            log_warning(
                props.urn,
                f"cannot create the SSH key {name}: Hetzner: {error}. Without the key, Hetzner "
                "emails a root password for each new server. Talos ignores that password. The "
                "next run tries to create the key again",
            )
            return replace(props, key_id="")
        return replace(props, key_id=str(key.id))

    def update(self, olds: SshKeyProps, news: SshKeyProps) -> SshKeyProps:
        created = self.create(news)
        if not created.key_id:
            # The key may still exist, with the old labels.
            return replace(created, hetzner_labels=olds.hetzner_labels)
        if olds.hetzner_labels or news.hetzner_labels:
            with explained(f"labels of the SSH key of {news.cluster_name}"):
                key = client(news.run.account).ssh_keys.get_by_id(int(created.key_id))
                relabel(key, olds.hetzner_labels, news.hetzner_labels)
        return created

    def delete(self, props: SshKeyProps) -> None:
        """Delete the key."""
        remove_ssh_key(props.run.account, props.cluster_name, props.uid)


class SshKey(Resource[SshKeyProps], life_cycle=SshKeyLifeCycle):
    """
    A placeholder SSH key for a cluster's new servers. It has no private key, and only keeps Hetzner
    from emailing a root password for each server.
    """

    key_id: pulumi.Output[str]
    """ID of the key at Hetzner; empty if there is none."""
