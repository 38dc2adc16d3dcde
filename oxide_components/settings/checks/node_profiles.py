"""
Builds node profiles. A profile has the patches and firewall rules that a pool's nodes share.

Some mistakes can only be detected by looking at all of a node's patches and rules together. The
profiles are stored in the Pulumi state, so that a later run can reject a new mistake, but tolerate
one that the running cluster already has.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from oxide_components.common.facts.firewall_rules import Rule
from oxide_components.common.facts.naming import CONTROL_PLANE_POOL
from oxide_components.settings.cilium_values import merge
from oxide_components.settings.patches.combined_patches import Patch
from oxide_components.settings.patches.secret_patches import PatchWithSecrets, SecretPatch
from oxide_components.settings.schema.invalid_values import known
lazy from oxide_components.settings.schema.settings import Role, Settings

from .cilium_conflicts import Agent
from .firewall import valid_rules
from .helm_values import own_cilium_values

ANY_ADDRESS = "0.0.0.0/0"


@dataclass(frozen=True, kw_only=True)
class NodeProfile:
    """The patches, subnets and firewall rules of one pool, or of the control planes."""

    pool: str
    has_servers: bool = False
    """
    Whether at least one node is known to use this profile. False for an autoscaled pool, because it
    may have no nodes.
    """
    patches: Sequence[Patch] = ()
    """The patches, in the order in which Talos applies them."""
    control_subnet: str
    worker_subnet: str
    admin_cidrs: Sequence[str] = ()
    """
    The CIDRs of the `adminCidrs` setting, with `ANY_ADDRESS` for an address that Oxide detects.
    Empty if the nodes have no public IP addresses.
    """
    rules: Sequence[Rule] = ()
    """
    The user's Hetzner firewall rules for these nodes. The description of each rule is the path of
    its setting, such as `firewall.rules[0]`.
    """
    tunnel_port: int = 0
    """UDP port of Cilium's tunnel; 0 if there is none, or if it is unknown."""
    has_wireguard: bool = False
    has_csi: bool = False

    @property
    def is_worker(self) -> bool:
        return self.pool != CONTROL_PLANE_POOL

    @property
    def own_patches(self) -> list[Patch]:
        return [patch for patch in self.patches if not patch.setting]


def named_patches(setting: str, texts: Sequence[str], *, secret: bool = False) -> list[Patch]:
    """
    Convert the patches of the list setting `setting` to `Patch` objects that know their own path.

    If `secret` is true, all of them are marked as secrets.
    """
    return [
        Patch(
            setting=f"{setting}[{index}]",
            text=str(text),
            is_secret=secret or isinstance(text, SecretPatch),
            has_lines=isinstance(text, SecretPatch) and text.has_lines,
            has_secret_values=type(text) is PatchWithSecrets,
        )
        for index, text in enumerate(texts)
    ]


def node_profiles(settings: Settings) -> list[NodeProfile]:
    """Return the profiles of the control planes and of each pool that can have nodes."""
    lists = settings.talos.patches
    network = settings.network
    common = named_patches("talos.patches.all", lists.all)
    # The patches can be validated while Helm values and firewall sources are still unknown.
    own_values = own_cilium_values(settings)
    tunnel_port = known(lambda: Agent(merge(own_values, settings.cilium.values)).tunnel_port, 0)
    admins: tuple[str, ...] = known(lambda: _admin_cidrs(settings), ())

    def profile(pool: str, patches: Sequence[Patch], *, has_servers: bool) -> NodeProfile:
        role: Role = "controlPlane" if pool == CONTROL_PLANE_POOL else "worker"
        public = network.public_workers if role == "worker" else network.public_control_planes
        return NodeProfile(
            pool=pool,
            has_servers=has_servers,
            patches=(*common, *patches),
            control_subnet=str(network.control_plane_subnet),
            worker_subnet=str(network.worker_subnet),
            admin_cidrs=admins if public else (),
            rules=known(lambda: valid_rules(settings.firewall.rules, role), ()) if public else (),
            tunnel_port=tunnel_port,
            has_wireguard=settings.cilium.encryption == "wireguard",
            has_csi=settings.addons.given("csi") is not None,
        )

    own = named_patches("talos.patches.controlPlanes", lists.control_planes)
    profiles = [profile(CONTROL_PLANE_POOL, own, has_servers=True)]
    workers = named_patches("talos.patches.workers", lists.workers)
    # The default pool comes first, and has no entry in workerPools.
    for index, pool in enumerate(settings.pools, start=-1):
        if pool.most:
            own = named_patches(f"workerPools[{index}].configPatches", pool.config_patches)
            profiles.append(profile(pool.name, [*workers, *own], has_servers=bool(pool.size)))
    return profiles


def _admin_cidrs(settings: Settings) -> tuple[str, ...]:
    if settings.has_private_access:
        return ()
    is_detected = settings.allows_current or settings.given("admin_cidrs") is None
    return settings.fixed_admin_cidrs + ((ANY_ADDRESS,) if is_detected else ())
