"""The actions that wait for a node to answer, to recover or to become healthy."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from oxide_components.clients.kubernetes.api import ApiUnavailableError
from oxide_components.clients.talos.blocked_address import blocked_reason
from oxide_components.clients.talos.boot import unfinished_boot
from oxide_components.clients.talos.startup import running_api_server
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.nodes import gate, older_releases
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.observer import Observer, Turn
from oxide_components.cluster.nodes.polling import RESET_TIMEOUT, wait_for
from oxide_components.cluster.nodes.user_conditions import wait_for_conditions
from oxide_components.cluster.nodes.view import NodeView, Power
from oxide_components.common.facts.nodes import access_condition
from oxide_components.common.process.progress import comes_true, log_warning
from oxide_components.errors import OxideError

from .config_effect import ConfigEffect
from .managed_node import ManagedNode
from .revival import Revival

ANSWER_TIMEOUT = 60.0
"""Seconds to wait for a silent Talos API."""

DOWN_AFTER = 20.0
"""Seconds after which an unhealthy node counts as down."""

REBOOT_AFTER = 120.0
"""Seconds for a node that is down to recover with its new config, before it is rebooted."""


def give_time(node: ManagedNode) -> None:
    """Wait for a node that is silent or looks down. The next look shows whether it is back."""
    view = node.view
    if view.is_talos_silent:
        if not _answers(node):
            return
    elif view.is_cordoned_by_oxide and Do.APPLY not in view.tried:
        return
    if view.looks_down and not view.is_new:
        seconds = REBOOT_AFTER if Do.APPLY in view.tried else DOWN_AFTER
        _await_recovery(node, min(seconds, node.props.node_timeout))


def _answers(node: ManagedNode) -> bool:
    view = node.view

    def answers() -> bool:
        if is_silent := node.machine.silent_reason() is not None:
            node.report(f"waiting for {node.name} to respond")
        return not is_silent

    if view.journal and view.journal.action == Do.REMOVE:
        comes_true(lambda: node.server().status == "off" or answers(), RESET_TIMEOUT, interval=5)
        return False
    if comes_true(answers, ANSWER_TIMEOUT):
        return True
    server = node.server()
    if view.is_new or Do.REBUILD in view.tried:
        # Do not wait for a server of another type, which may be why it does not boot.
        if server.status != "off" and node.wanted.accepts(server.server_type.name):
            node.wait_booted()
        return False
    if view.node and view.node.has_cordon_annotation:
        # An earlier run may have restarted the node, which gets what is left of its time to boot.
        rest = node.props.node_timeout - ANSWER_TIMEOUT - view.node.not_ready_for
        return rest > 0 and comes_true(answers, rest)
    return False


def _await_recovery(node: ManagedNode, seconds: float) -> None:
    """Raise if the node may only be unreachable from this machine."""
    revival = _revival(node)

    def has_recovered() -> bool:
        with suppress(ApiUnavailableError, TalosError):
            return _down_reason(node, revival) is None
        return False

    node.report(f"waiting for {node.name} to recover")
    if Do.APPLY in node.view.tried and comes_true(has_recovered, seconds):
        return
    is_api_silent = node.endpoint is not None and node.view.is_registered is None
    container = running_api_server(node.machine) if is_api_silent else ""
    if not comes_true(has_recovered, DOWN_AFTER, interval=2) and _is_cut_off(node, container):
        raise OxideError(
            f"the Kubernetes API does not answer this machine, although Talos shows that etcd "
            f"and the API server run on {node.name}. Check that "
            f"{access_condition(node.props.control_planes)}, and that your network "
            "allows TCP port 6443. If a setting has broken the API server, revert it, run "
            f"`hcloud server poweroff {node.props.server_id}`, and then `pulumi up`"
        )


def _is_cut_off(node: ManagedNode, container: str) -> bool:
    """Return whether nothing but a missing response suggests that the API server is down."""
    # Compare the containers, because a crashing API server also runs for a moment.
    if not container or running_api_server(node.machine) != container:
        return False
    is_failing = node.health.has_failing_api(node.name)
    return not (is_failing or node.health.etcd_reason(node.name))


def for_conditions(node: ManagedNode) -> None:
    """Wait for `rollout.waitFor`, unless the conditions may need this node back in service."""
    view = node.view
    if not (view.is_new or view.is_down or view.is_cordoned_by_oxide):
        wait_for_conditions(node.api, node.props, node.name)


def revive(node: ManagedNode) -> None:
    """Start failed services, and make a working kubelet register again if its Node is missing."""
    view = node.view
    revival = _revival(node)
    revival.start_services(partial(_may_reboot, node))
    if view.is_registered is not False:
        return
    with suppress(TalosError, ApiUnavailableError):
        # A restart would only delay a new worker that is still pulling the kubelet image.
        works = view.is_voting and view.serves_api
        if works if view.is_control_plane else node.machine.service("kubelet").is_running:
            comes_true(lambda: revival.registered_node() is not None, ANSWER_TIMEOUT)


def recover(node: ManagedNode) -> None:
    """Wait until a repaired node is no longer down. It need not be Ready: Cilium may come later."""
    revival = _revival(node)
    _wait(node, revival, ConfigEffect(node), partial(_down_reason, node, revival))
    node.put_back()
    node.record(Do.RECOVER)


def finish(node: ManagedNode) -> None:
    """Wait until the node is healthy with its change, then return it to service."""
    revival = _revival(node, is_new=node.view.is_new)
    kube_node = None
    awaits_boot = node.view.may_be_booted_by_oxide
    effect = ConfigEffect(node)
    if node.view.was_configured_in_this_boot:
        effect.wait()

    def reason() -> str | None:
        nonlocal kube_node
        kube_node = revival.registered_node()
        if kube_node and kube_node.is_ready and node.sign_of_life:
            if why := node.sign_of_life():
                return why
            node.sign_of_life = None
        if why := node.health.unhealthy_reason_of(node.name, kube_node, node.boot_id):
            return why
        boot = unfinished_boot(node.machine) if awaits_boot else None
        return str(boot) if boot else effect.pending_reason()

    _wait(node, revival, effect, reason)
    if not awaits_boot:
        _warn_of_unfinished_boot(node)
    node.put_back()
    effect.report()
    older_releases.remove_annotation(node.api, kube_node)
    if node.view.journal:
        node.record(Do.FINISH, configured_in="")


def _warn_of_unfinished_boot(node: ManagedNode) -> None:
    with suppress(TalosError):
        if boot := unfinished_boot(node.machine):
            log_warning(node.urn, f"{node.name}: {boot}")


def _down_reason(node: ManagedNode, revival: Revival) -> str | None:
    kube_node = revival.registered_node()
    if kube_node and node.went_down and node.boot_id not in ("", kube_node.boot_id):
        return "its kubelet has not reported since the restart"
    view = NodeView(name=node.name, is_control_plane=node.endpoint is not None, power=Power.ON)
    if not (kube_node and kube_node.awaits_cni):
        view = view.with_node(kube_node)
    return node.health.added_to(view).down_reason


def _wait(
    node: ManagedNode, revival: Revival, effect: ConfigEffect, reason: Callable[[], str | None]
) -> None:
    def start_services() -> None:
        if revival.start_services(partial(_may_reboot, node)):
            # The node is rebooting, and its new boot ID is not known yet.
            node.boot_id = ""

    def cause() -> str:
        with suppress(TalosError):
            effect.poll()
        effect.refuse_caused()
        has_public_ip = node.props.public_address != node.props.private_address
        blocked = blocked_reason(node.machine, node.props.public_address if has_public_ip else "")
        # A node that was restarted may still come back with the images that it has.
        if blocked and (node.view.is_new or not node.went_down):
            raise OxideError(blocked)
        return blocked or node.health.cause(node.machine)

    wait_for(node.name, node.urn, node.props.node_timeout, reason, start_services, cause)


def _may_reboot(node: ManagedNode) -> bool:
    """Ask the gate about a control plane whose etcd Talos has given up."""
    if node.view.was_healthy and not node.went_down:
        # The preview has announced no repair.
        return False
    observer = Observer(node.talosctl, node.api, node.props)
    cluster = observer.look([Turn(props=node.props, goal=None)], [(node.name, Do.REBOOT)])
    awaited = replace(cluster.node(node.name), tried=[Do.AWAIT], config=node.machine.config())
    return gate.refusal(cluster, awaited, Do.REBOOT) is None


def _revival(node: ManagedNode, *, is_new: bool = False) -> Revival:
    return Revival(node.talosctl, node.api, node.machine, node.endpoint, node.urn, is_new=is_new)
