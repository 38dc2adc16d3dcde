"""The cluster-wide values from which machine configs are generated."""

from collections.abc import Sequence
from typing import NotRequired

import pulumi

from .documents import ClusterFacts
from .provider_functions import MachineSecrets


class ClusterArgs(ClusterFacts):
    """The values that all machine configs share, including the secrets."""

    kubernetes_version: pulumi.Input[str]
    """Kubernetes version without the `v` prefix, for example 1.35.4."""
    config_contract: pulumi.Input[str]
    """
    The Talos version whose machine config format Oxide generates. It is set when the cluster is
    created, and does not change with upgrades.
    """
    machine_secrets: pulumi.Input[MachineSecrets]
    """The cluster's CAs, keys and tokens, as returned by `TalosSecrets`."""
    uid: NotRequired[pulumi.Input[str | None]]
    """Unique ID of the cluster, set as a label on its servers. Default: no such label."""
    ssh_key_id: NotRequired[pulumi.Input[str | None]]
    """
    ID of the SSH key for new servers. Default: none, in which case Hetzner emails a root password
    for each new server.
    """
    placement_groups: NotRequired[pulumi.Input[bool | None]]
    """Whether new servers join their pool's placement group. Default: true."""
    config_patches: NotRequired[pulumi.Input[Sequence[str]]]
    """
    Strategic merge patches for the machine config of every node, as YAML. They are applied before
    the patches that are specific to the control planes or to a worker pool. Default: none.
    """
