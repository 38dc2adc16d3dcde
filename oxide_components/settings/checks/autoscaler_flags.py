"""
Validates `autoscaler.extraArgs`.

Only the autoscaler knows which flags exist. Source of their effects: cluster-autoscaler/main.go and
config/flags/flags.go in kubernetes/autoscaler, at the tag of `CLUSTER_AUTOSCALER_IMAGE`.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from oxide_components.errors import WARNING, Problem
from oxide_components.messages.config_commands import inside
from oxide_components.messages.redaction import show
from oxide_components.settings.schema.settings import Settings, flag_name

_PATH: Final = "autoscaler.extraArgs"

_NAME: Final = re.compile("[a-z0-9][a-z0-9-]*")

_REMOVE: Final = "remove it"
_SIZES: Final = "remove it, and set autoscale.min and autoscale.max of each pool"
_KEEP_NODE: Final = (
    "remove it, and annotate pods with cluster-autoscaler.kubernetes.io/safe-to-evict: "
    '"false" keeps their node, and "true" releases it'
)
_OWN_CLUSTER: Final = ("the autoscaler must use its service account in this cluster", _REMOVE)
_OWN_LEASE: Final = ("the autoscaler's Role allows only its default Lease", _REMOVE)
_LOGS_KEYS: Final = "from level 5, the autoscaler logs each new server's machine config and tokens"

RESERVED: Final = frozendict(
    {
        "cloud-provider": ("Oxide configures the autoscaler for Hetzner", _REMOVE),
        "cloud-config": ("Oxide configures the autoscaler for Hetzner", _REMOVE),
        "nodes": ("Oxide sets it for each autoscaled pool", _SIZES),
        "node-group-auto-discovery": ("Oxide lists the autoscaled pools itself", _SIZES),
        "enforce-node-group-min-size": ("Oxide sets it so that pools reach their minimum", _SIZES),
        "max-nodes-total": (
            "Oxide sets it if the network has no room for all nodes, and reads it to replace nodes",
            _SIZES,
        ),
        "skip-nodes-with-local-storage": (
            "Oxide sets it to keep the data on user volumes",
            _KEEP_NODE,
        ),
        "skip-nodes-with-system-pods": (
            "Oxide sets it so that CoreDNS does not keep idle nodes",
            _KEEP_NODE,
        ),
        "startup-taint": (
            "Oxide sets it for nodes that wait for Cilium",
            "use the flag startup-taint-prefix for your own taints",
        ),
        "vmodule": (_LOGS_KEYS, "use the flag v, with 4 or less"),
        "kubeconfig": _OWN_CLUSTER,
        "kubernetes": _OWN_CLUSTER,
        "namespace": ("the autoscaler's Role is in kube-system", _REMOVE),
        "status-config-map-name": ("the autoscaler's Role allows only the default name", _REMOVE),
        "leader-elect": (
            "without leader election, an old and a new pod could both create and delete servers",
            _REMOVE,
        ),
        "leader-elect-resource-lock": _OWN_LEASE,
        "leader-elect-resource-name": _OWN_LEASE,
        "leader-elect-resource-namespace": _OWN_LEASE,
    }
)
"""The flags that Oxide sets or depends on, each with the reason and the fix."""


def autoscaler_flag_problems(settings: Settings) -> Iterator[Problem]:
    flags = settings.autoscaler.extra_args
    spellings: dict[str, str] = {}
    for key, values in flags.items():
        path = inside(_PATH, key)
        name = flag_name(key)
        first = spellings.setdefault(name, key)
        if not _NAME.fullmatch(name):
            fix = "use lowercase words with hyphens, such as scale-down-unneeded-time"
            yield Problem(path, show(key), "is not the name of a flag", fix)
        elif first != key:
            yield Problem(path, show(key), f"is the same flag as {show(first)}", "remove one")
        else:
            yield from _conflicts(path, name, values, settings)
    if flags and not settings.autoscaled_pools:
        reason = "has no effect, because no pool is autoscaled"
        fix = "remove it, or set autoscale.max of a pool"
        yield Problem(_PATH, "a mapping", reason, fix, level=WARNING)


def _conflicts(
    path: str, name: str, values: Sequence[str], settings: Settings
) -> Iterator[Problem]:
    shown = show(",".join(values))
    if name in RESERVED:
        reason, fix = RESERVED[name]
        yield Problem(path, shown, f"cannot be set, because {reason}", fix)
    elif name == "expander" and any(pool.fallback_types for pool in settings.autoscaled_pools):
        reason = "cannot be set, because Oxide sets it to try a pool's server types in order"
        fix = "remove it, or remove fallbackServerTypes from the autoscaled pools"
        yield Problem(path, shown, reason, fix)
    elif name == "expendable-pods-priority-cutoff" and any(map(_is_positive, values)):
        reason = (
            "makes pods of the default priority expendable, so the autoscaler would delete their "
            "nodes despite local data, and create no nodes for them"
        )
        yield Problem(path, shown, reason, "use 0 or less")
    elif name == "v" and any(map(_is_above_four, values)):
        yield Problem(path, shown, f"is too high, because {_LOGS_KEYS}", "use 4 or less")


def _is_above_four(text: str) -> bool:
    return re.fullmatch(r"\+?0*([5-9]|[1-9]\d+)", text) is not None


def _is_positive(text: str) -> bool:
    """Go also reads `0x10` and `+1_000` as integers."""
    return re.match(r"\+?(0[box])?[0_]*[1-9a-f]", text, re.IGNORECASE) is not None
