"""Settings with one mistake each, and what the message must say about it."""

from tests.support.bad_settings import (
    access,
    addons,
    backups,
    cilium_settings,
    firewall,
    general,
    networks,
    patches,
    rollouts,
    versions,
    worker_pools,
)

BAD = [
    *general.ROWS,
    *worker_pools.ROWS,
    *networks.ROWS,
    *rollouts.ROWS,
    *backups.ROWS,
    *versions.ROWS,
    *addons.ROWS,
    *cilium_settings.ROWS,
    *access.ROWS,
    *firewall.ROWS,
    *patches.ROWS,
]
