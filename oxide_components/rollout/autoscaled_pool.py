"""
The nodes of an autoscaled pool: those with an old config are replaced, and all go with the pool.

The cluster autoscaler makes and deletes them as pods need it. They are never changed in place: once it makes nodes with the
current config, the old ones are drained one after another, it makes others for the pods that find no place, and the empty ones go.
"""

import threading
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Annotated

from hcloud.servers import BoundServer

from oxide_components.addons.expected_node import ExpectedNode
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.progress import (
    log_facts,
    log_info,
    log_progress,
    log_warning,
    stop_if_interrupted,
)
from oxide_components.engine.properties import SECRET, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts import naming
from oxide_components.facts.naming import NODE_GROUP_LABEL
from oxide_components.hetzner.api import LOOK
from oxide_components.hetzner.deletions import protection_refusal
from oxide_components.hetzner.project import REMOVAL_TIMEOUT, Project, autoscaled, remove_server
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.drain import pods_to_move
from oxide_components.kubernetes.places import (
    Change,
    LeftBehindError,
    Placement,
    placement,
    refuse_left_behind,
    wait_for_removal,
)
from oxide_components.nodes.cluster_node import ClusterNode, back_on_failure
from oxide_components.nodes.conditions import (
    OF_REMOVED_POOL,
    UnmetConditionError,
    wait_for_conditions,
    warn_of_conditions,
)

from . import autoscaler_groups
from .gates import Gate
from .homeless import HomelessError, homeless_reason, owners_of, wait_for_places, waiting_pods
from .inputs import ChangeInputs

_CUT_OFF = ""
"""Recorded in place of the config where a refresh finds nodes that a run has left out of service."""

_KEPT = "cluster-autoscaler.kubernetes.io/scale-down-disabled"

_one_removal = threading.Lock()
"""Pools of one run are removed one after another, because each changes what the autoscaler is told."""


@record
class AutoscaledPoolProps(ChangeInputs):
    """The nodes that the cluster autoscaler has made for one pool."""

    pool: str
    config: str
    """Value of the label `config` that new servers get."""
    held: str = ""
    """Setting for which old nodes stay for now. Empty for none."""
    option: str = ""
    """What the autoscaler's option `--nodes` says of the pool: least:most:type:location:group."""
    fallback_options: Sequence[str] = ()
    """The same for the group of each fall-back type. Their names begin with that of the pool's."""
    expected: Annotated[ExpectedNode | None, SECRET] = None
    """What a new node will be like."""
    homeless: Sequence[str] = ()
    """Uids of what owns the pods for which no node came after theirs had gone: the next run waits for them."""

    @property
    def id(self) -> str:
        return naming.node_group(self.cluster_name, self.pool)

    @property
    def most(self) -> int:
        """Number of nodes to which the pool grows."""
        return int(self.option.split(":")[1])

    @property
    def groups(self) -> dict[str, str]:
        """The option of each of the pool's node groups, by its name."""
        fallbacks = {one.rpartition(":")[2]: one for one in self.fallback_options}
        return {self.id: self.option, **fallbacks}

    def is_outdated(self, server: BoundServer) -> bool:
        """
        Whether a server has an old config, or a fall-back type that is no longer listed.

        If a preview does not know the config yet, all servers are outdated.
        """
        group = server.labels[NODE_GROUP_LABEL]
        is_unlisted = group.startswith(f"{self.id}-") and group not in self.groups
        return is_unlisted or bool(server.labels.get(naming.LABEL_CONFIG) != self.config)

    def servers(self, patience: float = REMOVAL_TIMEOUT) -> list[BoundServer]:
        """All servers of the pool, in the network in which the control planes have their recorded addresses."""
        found = Project.of(self.run, self.cluster_name, patience).servers()
        addresses = {node.name: node.private_address for node in self.control_planes}
        networks = (
            link.network.id
            for server in found
            for link in server.private_net
            if link.ip == addresses.get(naming.node_name(server.name, server.labels))
        )
        of_pool = [one for one in found if one.labels.get(naming.LABEL_POOL) == self.pool]
        return autoscaled(of_pool, next(networks, None))


class AutoscaledNode(ClusterNode):
    """The node on a server of the pool."""

    def __init__(self, api: KubernetesApi, pool: AutoscaledPoolProps, server: BoundServer) -> None:
        # People can rename the server, and no label of it names its node.
        id_, name = f"hcloud://{server.id}", str(server.name)
        if not ((node := api.node(name)) and node.provider_id in ("", id_)):
            name = next((one.name for one in api.list_nodes() if one.provider_id == id_), name)
        super().__init__(api, pool, name)
        self._pool, self._server = pool, server

    def replace(self, gate: Gate) -> None:
        """Let the node go once others have its pods. If the pool may not grow, it has to go first."""
        api, pool = self.api, self._pool
        if not ((node := api.node(self.name)) and node.is_taken_out):
            wait_for_conditions(api, pool, self.name)
        has_room = len(pool.servers()) < pool.most
        gate.before_worker(self.name, pool.pool, pool.max_unavailable)
        owners = owners_of(pods_to_move(api, self.name))
        waited = len(waiting_pods(api, owners))
        is_full = f". Pool {pool.pool} has autoscale.max nodes and gets no other one first: a higher max makes room"
        with self.out_of_service():
            self._keep("true")
            self.empty(hint="" if has_room else is_full)
            if has_room:
                wait_for_places(api, owners, self.urn, pool.node_timeout, waited)
                # The scheduler learns of a cordon late, and may have put a pod there once more.
                self.empty()
            # A PVC may have been created since the first check.
            if reason := placement(api, [self.name]).erased_reason():
                raise LeftBehindError(reason)
        self.remove()
        if not has_room:
            wait_for_places(api, owners, self.urn, pool.node_timeout, waited)

    def wait_before_removal(self) -> None:
        """Wait for `rollout.waitFor`, in a pool that the settings no longer have."""
        try:
            wait_for_conditions(self.api, self._pool, self.name)
        except UnmetConditionError as error:
            raise OxideError(f"{error}. {OF_REMOVED_POOL}") from None

    def empty(self, found: Placement | None = None, *, hint: str = "") -> None:
        """Drain it. The error names the node, because the resource is that of its pool."""
        try:
            self.drain(found)
        except OxideError as error:
            raise OxideError(f"{self.name}: {error}{hint}") from None

    def remove(self) -> None:
        """Delete its server, and only then its Node object: Hetzner may refuse."""
        stop_if_interrupted(f"deleting {self.name}")
        remove_server(self._server)
        self.api.delete_node(self.name)
        log_progress(self.urn, f"removed {self.name}")

    def put_back(self) -> None:
        """Leave it to the autoscaler again, too."""
        self._keep(None)
        super().put_back()

    def _keep(self, value: str | None) -> None:
        """Have the autoscaler leave a node alone that Oxide has taken out: empty, it would go before others have its pods."""
        if (node := self.api.node(self.name)) and node.is_marked:
            self.api.patch_node(self.name, {"metadata": {"annotations": {_KEPT: value}}})


class AutoscaledPoolLifeCycle(LifeCycle[AutoscaledPoolProps]):
    """Replaces outdated nodes behind the gates of every rolling update. Each run asks Hetzner which there are."""

    tells_changes = True

    def diff(self, olds: AutoscaledPoolProps, news: AutoscaledPoolProps) -> bool:
        """Nodes have another config than new ones get; each is announced."""
        try:
            # A preview may not know the addresses of new control planes yet.
            known = replace(news, control_planes=olds.control_planes)
            found = list(filter(news.is_outdated, known.servers(LOOK)))
        except OxideError as error:
            log_warning(news.urn, f"{error}; the run looks again for nodes to replace")
            found = []
        if not news.held:
            _refuse_protected(found)
        waits = f"waits ({news.held}): " if news.held else ""
        for server in found:
            log_info(news.urn, f"{waits}{server.name} is drained and deleted")
        if found and not news.held:
            _foresee(olds.kubeconfig, found, news)
        log_facts(news.urn, outdated=[server.name for server in found])
        return (
            (bool(found) and not news.held)
            or bool(olds.homeless)
            or _recorded(olds) != _recorded(news)
        )

    def create(self, props: AutoscaledPoolProps) -> AutoscaledPoolProps:
        """Replace the outdated nodes one after another. After one that did not go, or whose pods found no place, none is touched."""
        api = KubernetesApi(props.kubeconfig)
        # Those with an old config last: until then the others take pods again.
        servers = sorted(props.servers(), key=props.is_outdated)
        outdated = [one for one in servers if props.is_outdated(one) and not props.held]
        _refuse_protected(outdated)
        try:
            # A removal of the pool may have been cut off, or was meant for its nodes alone.
            autoscaler_groups.serve(api, props.groups, props.urn)
            wait_for_places(api, props.homeless, props.urn, props.node_timeout)
            for server in servers:
                if server not in outdated:
                    # A run that was cut off may have left it cordoned, and the setting is reverted since.
                    AutoscaledNode(api, props, server).put_back()
            if outdated:
                _replace_all(api, outdated, props)
        except OxideError as error:
            reason = (
                f"{error}. The remaining nodes were not changed. Run `pulumi up` again to resume"
            )
            # The next run compares with Hetzner, whatever is recorded.
            homeless = error.owners if isinstance(error, HomelessError) else ()
            raise UnfinishedError(reason, replace(props, homeless=homeless)) from None
        return replace(props, homeless=())

    def update(self, olds: AutoscaledPoolProps, news: AutoscaledPoolProps) -> AutoscaledPoolProps:
        """Replace the outdated nodes."""
        return self.create(replace(news, homeless=olds.homeless))

    def read(self, props: AutoscaledPoolProps) -> AutoscaledPoolProps:
        """Have the next run look after nodes that a run which was cut off has left out of service."""
        try:
            nodes = KubernetesApi(props.kubeconfig, timeout=5).list_nodes(
                f"{NODE_GROUP_LABEL}={props.id}"
            )
        except OxideError:
            # A refresh has to work with a broken cluster, too.
            return props
        return replace(props, config=_CUT_OFF) if any(node.is_marked for node in nodes) else props

    def delete(self, props: AutoscaledPoolProps) -> None:
        """Let all nodes of the pool go. If one does not, those that are left are put back, because the pool may be wanted again."""
        api = KubernetesApi(props.kubeconfig)

        def nodes() -> list[AutoscaledNode]:
            return [AutoscaledNode(api, props, server) for server in props.servers()]

        _refuse_protected(props.servers())
        with _one_removal:
            change = Change(ended_groups=[props.id])
            refuse_left_behind(api, [node.name for node in nodes()], change, props.urn)
            for node in nodes()[:1] if props.wait_for else ():
                node.wait_before_removal()
            stop_if_interrupted(f"removing pool {props.pool}")
            before = autoscaler_groups.command(api)

            def undo() -> None:
                autoscaler_groups.start(api, before)
                for node in nodes():
                    # A removal sets no annotation for the autoscaler, so that one that is there is the user's.
                    ClusterNode.put_back(node)

            with back_on_failure(props.urn, f"pool {props.pool}", undo):
                autoscaler_groups.dismiss(api, before, list(props.groups), props.urn)
                last = nodes()
                for node in last:
                    node.cordon()
                change = replace(change, leaving=[node.name for node in last])
                for node in last:
                    node.wait_before_removal()
                    node.empty(wait_for_removal(api, [node.name], change, props.urn))
                    node.remove()


class AutoscaledPool(Resource[AutoscaledPoolProps], life_cycle=AutoscaledPoolLifeCycle):
    """The nodes that the cluster autoscaler has made for one pool."""


def _recorded(props: AutoscaledPoolProps) -> tuple[object, ...]:
    """What a removal of the pool needs as it is now."""
    return (
        props.config,
        props.fallback_options,
        props.control_planes,
        props.kubeconfig,
        props.talosconfig,
        props.drain_timeout,
    )


def _foresee(kubeconfig: str, outdated: Sequence[BoundServer], props: AutoscaledPoolProps) -> None:
    """In a preview, refuse to erase local volumes and warn of pods that new nodes do not fit."""
    try:
        api = KubernetesApi(kubeconfig, LOOK_UP_TIMEOUT)
        names = [AutoscaledNode(api, props, server).name for server in outdated]
        erased = placement(api, names).erased_reason()
        homeless = homeless_reason(api, names, props.pool, props.expected)
        warn_of_conditions(api, props)
    except OxideError:
        # A cluster that does not answer fails no preview; the run checks again.
        return
    if erased:
        raise LeftBehindError(erased)
    if homeless:
        log_warning(props.urn, homeless)


def _refuse_protected(servers: Iterable[BoundServer]) -> None:
    if reason := protection_refusal(servers):
        raise OxideError(reason)


def _replace_all(
    api: KubernetesApi, outdated: Sequence[BoundServer], props: AutoscaledPoolProps
) -> None:
    current = [one for one in props.servers() if not props.is_outdated(one)]
    staying = {AutoscaledNode(api, props, server).name for server in current}
    # For a minute, there are nodes whose servers the autoscaler has deleted. They take no pods.
    old = {node.name for node in api.list_nodes(f"{NODE_GROUP_LABEL}={props.id}")} - staying
    names = sorted(old | {AutoscaledNode(api, props, server).name for server in outdated})
    if reason := homeless_reason(api, names, props.pool, props.expected):
        raise OxideError(reason)
    with props.locked() as talosctl:
        gate = Gate(talosctl, api, props)
        for server in outdated:
            AutoscaledNode(api, props, server).replace(gate)
    if not props.servers():
        autoscaler_groups.restart(api)
