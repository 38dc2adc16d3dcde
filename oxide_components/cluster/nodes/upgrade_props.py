"""The properties of the `KubernetesVersion` resource."""

from collections.abc import Sequence

from oxide_components.engine.properties import record

from .inputs import ChangeInputs


@record
class KubernetesVersionProps(ChangeInputs):
    """The desired Kubernetes version of a cluster, and the progress of its upgrade."""

    version: str
    """Kubernetes version without the `v` prefix."""
    talos_version: str
    cilium_version: str
    held: str = ""
    """Name of the setting that pauses the upgrade. Empty if not paused."""
    is_chosen: bool = True
    """Whether the user set the version. If not, it comes from the state and starts no upgrade."""
    pending: bool | None = None
    """Whether the upgrade is unfinished."""
    left_out: Sequence[str] | None = None
    """Names of the nodes in `rollout.skipNodes` that still run an older kubelet."""
    has_failed: bool | None = None
    """Whether talosctl has to run again, even if all components have the desired version."""
