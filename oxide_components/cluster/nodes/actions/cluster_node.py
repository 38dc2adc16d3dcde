"""Cordon, drain and uncordon a node. Shared by rolling updates, removals and autoscaled pools."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import drain
from oxide_components.clients.kubernetes.nodes import BY_OXIDE, KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.cluster.nodes.traffic.handover import TrafficHandover
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Drain, Forecast, Removal, Restart
from oxide_components.cluster.scheduling.room_watch import NoRoomError, RoomWatch
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from oxide_components.common.process.progress import log_warning, stop_if_interrupted
from oxide_components.errors import OxideError, listed


class ClusterNode:
    """Takes a node out of service and back. Each method is idempotent and needs no Node object."""

    def __init__(self, api: KubernetesApi, cluster: DrainInputs, name: str) -> None:
        self.api = api
        self.cluster = cluster
        self.name = name
        self.urn = cluster.urn

    def cordon(self) -> None:
        """Mark the node unschedulable. If a user has already cordoned it, change nothing."""
        node = self.api.node(self.name)
        if node is not None and not node.is_cordoned:
            stop_if_interrupted(f"cordoning {self.name}")
            self.api.set_unschedulable(self.name, True)

    def drain_for_good(self, forecast: Forecast, removal: Removal) -> bool:
        """Like `drain`, but put the node back in service and raise if its pods find no room."""
        node = self.api.node(self.name)
        if node is None or removal.broken or removal.destinations.opens_control_planes:
            return self.drain(removal)
        watch = RoomWatch(forecast, removal, node, self.urn, self.cluster.drain_timeout)
        try:
            watch.refuse_shortage()
            spare_pods = watch.try_spare_pods()
            is_complete = self.drain(removal, evicted=spare_pods, look=watch.look)
            watch.await_places()
        except OxideError as error:
            if watch.stranded or isinstance(error, NoRoomError):
                undo_or_warn(self.urn, self.name, self.put_back)
            raise
        return is_complete

    def drain(
        self,
        pods: Drain | None = None,
        *,
        is_down: bool = False,
        evicted: Sequence[Pod] = (),
        look: Callable[[], None] = lambda: None,
    ) -> bool:
        """
        Evict the pods, except `pods.staying`, and return whether all were evicted.

        Other nodes first take over the traffic, unless the node `is_down`. Before a `Restart`, pods
        without a controller are not evicted. `evicted` and `look` are passed on.
        """
        name = self.name
        pods = pods or Drain()
        comes_back = isinstance(pods, Restart)
        if self.api.node(name) is None:
            return True
        if pods.staying:
            reason = f"no other node accepts {listed(pods.staying)}"
            text = f"{name} is not drained completely: {reason}"
            log_warning(self.urn, f"{text}. These pods stop when the node stops")
        if comes_back and pods.lone_pods:
            lost = ", ".join(advice.lone_pods(pods))
            text = f"{lost} will be lost in the restart: no controller recreates these pods"
            log_warning(self.urn, text)
        handover = TrafficHandover(self.api, self.cluster, name)
        # If the drain fails, the remaining pods still serve traffic, so restore the targets.
        with undo_on_failure(self.urn, name, self._include_in_services):
            if not is_down:
                handover.await_takeover(pods.stays, pods)
            # While a PDB holds a load balancer's last pod here, the exclusion would cut it off.
            is_held = not (pods.staying or handover.evict_last_local_pods())
            if not (pods.staying or is_held):
                self._exclude_from_services(handover)
            evict = partial(drain, self.api, name, self.cluster.drain_timeout, self.urn)
            evicted = [*evicted, *handover.pods.evicted]
            evict(comes_back=comes_back, stays=pods.stays, evicted=evicted, look=look)
            if is_held:
                self._exclude_from_services(handover)
        return not pods.staying

    def put_back(self) -> None:
        """Undo the cordon and the exclusion from load balancers, unless a user has set them."""
        node = self._include_in_services()
        if node and node.has_cordon_annotation:
            self.api.set_unschedulable(self.name, False)

    def set_balancer_target(self, *, on: bool) -> bool:
        """Add a control plane to the API load balancer, or remove it. Return True if changed."""
        if not self.cluster.load_balancer or (server_id := self.server_id()) is None:
            return False
        if not on:
            stop_if_interrupted(f"removing {self.name} from the load balancer")
        return self.project.set_target(self.cluster.load_balancer, server_id, on=on)

    @property
    def project(self) -> Project:
        return Project.of(self.cluster.run, self.cluster.cluster_name)

    def server_id(self) -> int | None:
        server = self.project.by_node().get(self.name)
        return None if server is None else int(server.id)

    def _exclude_from_services(self, handover: TrafficHandover) -> None:
        """The load balancers of Services would keep a cordoned node as a target."""
        targets = [node for node in self.api.list_nodes() if node.is_balancer_target]
        own = next((node for node in targets if node.name == self.name), None)
        if own and any(node.is_ready and node is not own for node in targets):
            stop_if_interrupted(f"draining {self.name}")
            users_value = own.labels.get(NOT_A_LOAD_BALANCER_TARGET)
            self._set_exclusion_label(f"{BY_OXIDE}-{users_value}" if users_value else BY_OXIDE)
            handover.await_target_removal()

    def _include_in_services(self) -> KubeNode | None:
        node = self.api.node(self.name)
        if node and node.is_excluded_by_oxide:
            _, _, users_value = node.labels[NOT_A_LOAD_BALANCER_TARGET].partition("-")
            self._set_exclusion_label(users_value or None)
        return node

    def _set_exclusion_label(self, value: str | None) -> None:
        labels = {NOT_A_LOAD_BALANCER_TARGET: value}
        self.api.patch_node(self.name, {"metadata": {"labels": labels}})


@contextmanager
def undo_on_failure(
    urn: str | None,
    name: str,
    undo: Callable[[], object],
    after: tuple[type[Exception], ...] = (Exception,),
) -> Iterator[None]:
    """Call `undo` if the block raises, and raise again."""
    try:
        yield
    except after:
        undo_or_warn(urn, name, undo)
        raise


def undo_or_warn(urn: str | None, name: str, undo: Callable[[], object]) -> None:
    try:
        undo()
    except Exception as error:
        log_warning(urn, f"{name} is not back in service yet: {error}. Run `pulumi up` again")
