"""The startup settings of an emulator instance."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, kw_only=True)
class Settings:
    """Everything that can differ between two instances."""

    token: str
    """The only accepted API token. If empty, any non-empty token is accepted."""
    other_token: str = ""
    """
    The token of a second, empty project that shares only the machines. If empty, there is none.
    """
    state_file: Path | None = None
    """The file that stores the objects. Default: in memory only."""
    nodes_url: str | None = None
    """Base URL of the daemon that runs the machines. Default: servers have no machines."""
    public_prefix: str = "127.16"
    """First two octets of every public IPv4 address."""
    rescue_port: int = 0
    """SSH port of the rescue systems. 0: any free one, so that instances can share a prefix."""
    talos_versions: tuple[str, ...] = ("v1.15.1", "v1.14.9")
    """Talos releases of which snapshots exist, the newest snapshot first."""
    action_seconds: float = 0.2
    """How long a server creation takes; other actions take a fixed share of it. 0: no waiting."""
    requests_per_hour: int = 3600
    """Rate limit of one token, refilled evenly over the hour. 0: unlimited."""
    server_limit: int = 250
    """Maximum servers in a project. Further orders fail with `resource_limit_exceeded`."""
    node_retry_seconds: float = 15.0
    """Seconds for which an unreachable machine daemon is retried before the action fails."""
