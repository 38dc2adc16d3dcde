"""`oxide secrets --volumes`: saves the passphrase of encrypted volumes before a destroy."""

import hashlib
import sys
from pathlib import Path

from oxide_components.clients.hetzner import api
from oxide_components.clients.talos.talosctl import write_private
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.state.records import CleanupRecord, PassphraseRecord
from oxide_components.cluster.state.state import State
from oxide_components.cluster.storage.kept_volumes import LABEL_SAVED, inherited_volumes
from oxide_components.common.process.private_files import scratch_directory
from oxide_components.errors import OxideError

from .output.streams import print_unfiltered
from .state.stack import PulumiCli, accounts_of, exported


def save_passphrase(pulumi: PulumiCli) -> None:
    """Save and print the passphrase, then label the volumes. Needs no running cluster."""
    state = exported(pulumi, "--show-secrets")
    cleanup = _selected_cleanup(pulumi, state)
    passphrase = state.sibling(cleanup.urn, PassphraseRecord) if cleanup else None
    if not (cleanup and passphrase and passphrase.value):
        raise OxideError(
            "the state has no passphrase for this cluster's volumes. Only a cluster with "
            "addons.csi.encryptedStorageClass has one"
        )
    file = _write(cleanup.cluster_name, passphrase.value)
    print_unfiltered(passphrase.value)
    client = api.client(accounts_of(pulumi, state).of(cleanup))
    project = Project(cleanup.cluster_name, client)
    volumes = project.volumes(int(cleanup.network_id))
    for volume in (*volumes, *inherited_volumes(project, volumes)):
        volume.update(labels={**volume.labels, LABEL_SAVED: "true"})
    print(f"Saved the passphrase in {file}. Keep it as long as the volumes.", file=sys.stderr)


def _selected_cleanup(pulumi: PulumiCli, state: State) -> CleanupRecord | None:
    """Return the resource that has the cluster's name and network, also without stack outputs."""
    cleanups = state.of(CleanupRecord)
    by_name = {cleanup.cluster_name: cleanup for cleanup in cleanups}
    if pulumi.cluster in by_name:
        return by_name[pulumi.cluster]
    if pulumi.cluster is None and len(cleanups) == 1:
        return cleanups[0]
    return by_name.get(pulumi.outputs("join")["join"]["name"])


def _write(cluster: str, passphrase: str) -> Path:
    # The digest keeps a later cluster of the same name from overwriting the file.
    digest = hashlib.sha256(passphrase.encode()).hexdigest()[:8]
    file = Path.home() / ".oxide" / "volume-passphrases" / f"{cluster}-{digest}"
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    with scratch_directory(file.parent) as scratch:
        # No newline, which `cryptsetup --key-file` would take as part of the passphrase.
        write_private(scratch / "new", passphrase)
        (scratch / "new").replace(file)
    return file
