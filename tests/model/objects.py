"""The objects in the model's world."""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from oxide_components.common.facts.image_factory import schematic_id, schematic_of
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION

EPOCH = datetime(2026, 1, 1, tzinfo=UTC)
"""When the model's clock starts."""

FIRST_TALOS = DEFAULT_TALOS_VERSION
FIRST_SCHEMATIC = schematic_id(schematic_of([]))
"""The schematic of the user's own snapshot, `talos.image`."""


@dataclass(kw_only=True)
class Server:
    """A server and the Talos node on it."""

    id: str
    name: str
    labels: dict[str, str]
    type: str
    private: str
    public: str
    placement_group: float
    user_data: str
    config: str | None
    created_at: float
    up_at: float
    on: bool = True
    dead: bool = False
    protected: bool = False
    """Whether a user has enabled deletion protection in Hetzner's console."""
    wipe_fails: bool = False
    """A reset stops its API, fails at the wipe and reboots, as Talos does."""
    etcd_data: bool = False
    etcd_left: bool = False
    registered: bool = False
    boot: int = 1
    has_booted: bool = False
    """Whether Talos' stage is `running`. A service that fails later does not change it."""
    config_version: int = 1
    talos: str = FIRST_TALOS
    installed: str = FIRST_TALOS
    schematic: str = FIRST_SCHEMATIC
    installed_schematic: str = FIRST_SCHEMATIC
    staged: str | None = None
    booted_config: str | None = None
    """The config at its last boot."""
    etcd_config: str | None = None
    """The config with which its etcd was last started."""
    etcd_starts: int = 0
    etcd_stops_at: float | None = None
    """The end of a shutdown of etcd, during which the old process still answers."""
    etcd_up_at: float = 0.0
    api_ready_at: float | None = None

    @property
    def created(self) -> datetime:
        """The creation time at Hetzner."""
        return to_datetime(self.created_at)

    @property
    def boot_id(self) -> str:
        """Different after every boot."""
        return f"boot-{self.id}-{self.boot}"

    @property
    def is_control_plane(self) -> bool:
        """Whether its machine config is that of a control plane. Always False after a reset."""
        return self.config is not None and _machine_type(self.config) == "controlplane"


@dataclass(kw_only=True)
class Member:
    """An etcd member."""

    id: str
    name: str
    address: str
    server: str
    votes_at: float


@dataclass(kw_only=True)
class Node:
    """
    A Node object. `pods` has the pods that a drain must evict, each with its termination time.
    """

    name: str
    address: str
    created_at: float
    labels: dict[str, str] = field(default_factory=dict)
    taints: list[dict[str, str]] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    talos_owned_keys: tuple[set[str], set[str]] = field(default_factory=lambda: (set(), set()))
    cordoned: bool = False
    boot_id: str = ""
    kubelet: str = ""
    talos: str = ""
    ready_at: float = 0.0
    last_heartbeat: float = 0.0
    pods: dict[str, float | None] = field(default_factory=dict)


def to_datetime(seconds: float) -> datetime:
    """A time on the model's clock, truncated to seconds as the APIs do."""
    return EPOCH + timedelta(seconds=int(seconds))


def _machine_type(config: str) -> str:
    # Parsing the whole config on every poll would take most of a test's time.
    return "controlplane" if "type: controlplane" in config else "worker"
