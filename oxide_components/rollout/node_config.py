"""The machine config of an existing node: a changed setting reaches it through the Talos API, one node at a time."""

import re
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace

import pulumi

from oxide_components.engine.compression import pack, unpack
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.progress import log_warning
from oxide_components.engine.properties import Secret, is_known, later, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.scheduling import Taint
from oxide_components.nodes import departures
from oxide_components.nodes.cluster_node import back_on_failure
from oxide_components.nodes.node_info import NodeInfo
from oxide_components.settings.machine_config_patches import ineffective
from oxide_components.settings.profile_checks import finished_config_problems
from oxide_components.talos.config_diff import (
    changed_keys,
    documents_by_name,
    reboot_keys,
    summary,
    with_versions_of,
)
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.secret_drift import drift, drift_fix
from oxide_components.talos.talosctl import Talosctl, TalosError
from oxide_components.talos.volume_changes import fixed_changes, waits_for_boot

from . import taints
from .announcement import Effect, announce
from .changing_node import ChangingNode, foresee_restart
from .inputs import ChangeInputs, NodeInputs, failure, node_inputs

SETTLE = 2.0
"""Seconds that Talos gets to hand a new config on to its services before their health is asked for."""

_OF_THE_INSTALLER = "machine.install"
"""Part of a config that no running service reads."""

_OF_THE_KUBELET = (
    "machine.kubelet",
    "cluster.network",
    "cluster.externalCloudProvider",
    "cluster.allowSchedulingOnControlPlanes",
)
"""Keys with which Talos restarts the kubelet."""

_OF_THE_API_SERVER = (
    "cluster.apiServer",
    "cluster.ca",
    "cluster.aggregatorCA",
    "cluster.serviceAccount",
)
"""Keys with which Talos restarts the API server."""

_OF_MANIFESTS = ("cluster.inlineManifests", "cluster.extraManifests", "cluster.coreDNS")
"""Keys from which Talos creates objects in the cluster."""


@record
class NodeConfigProps(NodeInputs):
    """One node, and the machine config that it is meant to run with."""

    machine_configuration: Secret = ""
    """Packed: every node has a long one."""
    pending: bool | None = None
    """Whether the node does not run with it yet."""


class NodeConfigLifeCycle(LifeCycle[NodeConfigProps]):
    """
    Makes the node's config what it is meant to be.

    Talos applies most changes at once. A change that needs a reboot is staged; then the node is drained and rebooted.
    """

    shares_credentials = True
    tells_changes = True

    def check(self, olds: NodeConfigProps | None, news: NodeConfigProps) -> Iterable[str]:
        """
        Refuse what Talos would take and ignore, and what would cost the node its labels or its data.

        What the node has already is never refused, and neither is what the other nodes of its pool have: it may be older than its refusal.
        """
        name, worker = news.node_name, not news.is_control_plane
        recorded = olds.machine_configuration if olds else ""
        if not is_known(news.machine_configuration) or recorded == news.machine_configuration:
            # Unknown in this preview, or the common case of every one: reading configs is slow.
            return
        before = unpack(recorded) if is_known(recorded) else ""
        after = unpack(news.machine_configuration)
        if wrong := _ineffective(after, worker=worker):
            known = before or _config_of_pool(news)
            had = wrong if known is None else _ineffective(known, worker=worker)
            for path, (reason, fix) in wrong.items():
                if path not in had:
                    yield f"{name}: {path} {reason}; {fix}"
        if before and olds and olds.server_id == news.server_id:
            fix = "only new control planes can have it"
            if worker:
                fix = "give the patch to the configPatches of a new pool, or raise the pool's generation"
            for reason in fixed_changes(before, after):
                yield f"{name}: {reason} while the server exists; {fix}"

    def diff(self, olds: NodeConfigProps, news: NodeConfigProps) -> bool:
        """Compare the configs and say in the preview which keys change and what that does to the node."""
        keys, what = _difference(olds, news)
        is_open = bool(keys or olds.pending) or olds.server_id != news.server_id
        if news.is_skipped:
            if is_open:
                what = f"skipped (rollout.skipNodes); {what or 'its config is open'}"
                announce(news.urn, what, Effect.WAITING)
            return False
        if is_open and olds.server_id == news.server_id:
            _foresee_secrets(olds, news)
        if what or olds.pending:
            _announce(olds, news, keys, what)
        if any(key.startswith(_OF_MANIFESTS) for key in keys):
            # Until `talosctl upgrade-k8s` compares them.
            text = "of manifests, Talos creates the objects that are missing; `kubectl apply` changes those that exist"
            log_warning(news.urn, text)
        return is_open

    def create(self, props: NodeConfigProps) -> NodeConfigProps:
        return _configure(props, None)

    def update(self, olds: NodeConfigProps, news: NodeConfigProps) -> NodeConfigProps:
        return _configure(news, olds)

    def delete(self, props: NodeConfigProps) -> None:
        departures.refuse_deletion(props.run, props.node_name)

    def read(self, props: NodeConfigProps) -> NodeConfigProps:
        """Mark the node as open where it runs with a different config than the recorded one; silent nodes stay as recorded."""
        # A refresh has to work with a broken cluster, too.
        with suppress(Exception):
            if props.machine_configuration and not props.is_skipped and _has_drifted(props):
                return replace(props, pending=True)
        return props


class NodeConfig(Resource[NodeConfigProps], life_cycle=NodeConfigLifeCycle):
    """The machine config that one node runs with."""

    @classmethod
    def of(
        cls, name: str, node: NodeInfo, rollout: ChangeInputs, opts: pulumi.ResourceOptions
    ) -> "NodeConfig":
        """Declare that of a node of a program."""
        config = later(node["machine_configuration"].apply(pack))
        properties = NodeConfigProps(
            **vars(node_inputs(node, rollout)), machine_configuration=config
        )
        return cls(name, properties, opts)


def _ineffective(config: str, *, worker: bool) -> dict[str, tuple[str, str]]:
    """Reason and fix of what a node would ignore or fail on, by the path inside the config. No value, which may be a secret."""
    documents = documents_by_name(config).values()
    problems = [problem for one in documents for problem in ineffective(one, worker=worker)]
    problems += finished_config_problems(config, is_worker=worker)
    return {problem.setting: (problem.reason, problem.fix) for problem in problems}


def _difference(olds: NodeConfigProps, news: NodeConfigProps) -> tuple[list[str], str]:
    """Keys that change, and what to tell about it."""
    if not is_known(news.machine_configuration):
        # Because something that it is made of is changed as well.
        return [], "its config depends on what this run makes first"
    before, after = unpack(olds.machine_configuration), unpack(news.machine_configuration)
    if before == after or not before or not after:
        # The common case of every preview, and reading configs is slow.
        return [], ""
    keys = changed_keys(before, with_versions_of(before, after))
    if _is_unnoticed(keys):
        return keys, ""
    # Those that need the reboot come first.
    return keys, summary(list(dict.fromkeys([*_keys_for_reboot(keys, news), *keys])))


def _announce(olds: NodeConfigProps, news: NodeConfigProps, keys: Sequence[str], what: str) -> None:
    effect = Effect.SERVING
    if new_taints := _new_evicting_taints(olds, news) if keys else []:
        names = ", ".join(f"{taint['key']}:NoExecute" for taint in new_taints)
        what = f"{what}; pods that do not tolerate the taint {names} are evicted first"
        effect = Effect.DRAINED
    if olds.pending or _keys_for_reboot(keys, news):
        effect = Effect.REBOOTED
    announce(news.urn, what or "resumes: it does not run with its config yet", effect)
    if new_taints or _keys_for_reboot(keys, news):
        foresee_restart(news)


def _new_evicting_taints(olds: NodeConfigProps, news: NodeConfigProps) -> list[Taint]:
    before, after = (taints.evicting(unpack(one.machine_configuration)) for one in (olds, news))
    return taints.added(after, before)


def _is_unnoticed(keys: Sequence[str]) -> bool:
    """Whether nothing that runs on a node reads any of these keys, as after each upgrade of Talos."""
    return all(key.startswith(_OF_THE_INSTALLER) for key in keys)


def _keys_for_reboot(keys: Sequence[str], node: NodeInputs) -> list[str]:
    """
    Keys for which the node reboots.

    Talos takes those of etcd and of volumes over at once, and reads them at the next boot only. From 1.14 on it does so with all others, too.
    """
    found = [*reboot_keys(keys), *filter(waits_for_boot, keys)]
    if node.is_control_plane:
        found += [key for key in keys if f"{key}.".startswith("cluster.etcd.")]
    return found


def _configure(props: NodeConfigProps, olds: NodeConfigProps | None) -> NodeConfigProps:
    """Give the node its config; what is recorded then."""
    unfinished = replace(props, pending=True)
    recorded = olds.machine_configuration if olds else ""
    has_old_taints = False
    if olds and olds.server_id != props.server_id and not props.is_control_plane:
        # The kubelet of the new server finds the Node object of its predecessor, and leaves its taints alone. As long as they are
        # there, the config stays on record that has created them.
        has_old_taints = True
        unfinished = replace(unfinished, server_id=olds.server_id, machine_configuration=recorded)
    if props.is_skipped:
        # It still tells which taints of the node were Oxide's.
        return replace(unfinished, machine_configuration=recorded or props.machine_configuration)
    wanted = unpack(props.machine_configuration)
    try:
        with props.locked() as talosctl:
            node = ChangingNode(talosctl, props, is_unfinished=bool(olds and olds.pending))
            if olds is None:
                if _runs_with(node, wanted):
                    return replace(props, pending=False)
                if not node.answers_within(0) and node.project.power(node.name, on=True):
                    # The removal of its pool had begun, and was given up.
                    node.wait_up()
            _apply(node, wanted, unpack(recorded), has_old_taints=has_old_taints)
    except OxideError as error:
        raise UnfinishedError(failure(error), unfinished) from None
    return replace(props, pending=False)


def _apply(node: ChangingNode, config: str, recorded: str, *, has_old_taints: bool) -> None:
    """Have an existing node run with a config. `recorded` is the one that it had, empty where that is unknown."""
    live = _live(node)
    _refuse_other_secrets(node.props, live, config)
    wanted = with_versions_of(live, config)
    keys = changed_keys(live, wanted)
    # After an unfinished change, the next boot may still bring what has been staged: only another config reverts that.
    is_open = bool(keys) or node.is_unfinished
    is_untouched = not (node.is_unfinished or has_old_taints)
    if keys and is_untouched and _is_unnoticed(keys) and node.machine.apply(wanted):
        return
    if is_open:
        node.wait_for_others(goes_down=False)
        node.say(f"applying {summary(keys) or 'its config'}")
    with node.drained_for(_missing_evicting_taints(node, wanted, live)):
        if not node.props.is_control_plane:
            # First, because afterwards the node's config no longer tells which taints were ours.
            had, certain = [live, recorded or live], not has_old_taints
            taints.replace(node.api, node.name, node.urn, before=had, after=wanted, certain=certain)
        if is_open:
            _hand_over(node, wanted, keys)
    node.finish()


def _missing_evicting_taints(node: ChangingNode, wanted: str, live: str) -> list[Taint]:
    """NoExecute taints that the node is about to get."""
    if not (evicting := taints.evicting(wanted)):
        return []
    found = node.node()
    return taints.added(evicting, found.taints if found else taints.evicting(live))


def _refuse_other_secrets(node: NodeInputs, live: str, wanted: str) -> None:
    """Applying the wanted config would bring back a CA or a token that someone has replaced."""
    if problem := drift(live, wanted):
        stack = (node.urn or "").removeprefix("urn:pulumi:").partition("::")[0]
        fix = drift_fix(node.role, node.private_address, node.cluster_name, stack)
        raise OxideError(f"{node.node_name} {problem}. Its config is not changed; {fix}")


def _foresee_secrets(olds: NodeConfigProps, news: NodeConfigProps) -> None:
    """The same check in a preview. It queries only control planes, which have all secrets."""
    run = news.run.cluster(news.cluster_name)
    has_access = news.talosconfig and is_known(news.talosconfig) and olds.control_planes
    if not (news.is_control_plane and has_access and olds.machine_configuration):
        return
    # A new config has the secrets of the recorded one, and may be unknown.
    me = [one for one in olds.control_planes if one.name == olds.node_name]
    if run.is_talos_silent or not me:
        return
    try:
        with Talosctl(news.talosconfig) as talosctl:
            machine = TalosNode(talosctl, olds.node_name, me[0].private_address, me)
            live = machine.config(LOOK_UP_TIMEOUT)
    except OxideError:
        # The run checks again before it applies the config.
        run.is_talos_silent = True
        return
    _refuse_other_secrets(olds, live, unpack(olds.machine_configuration))


def _hand_over(node: ChangingNode, config: str, keys: Sequence[str]) -> None:
    """Apply a config in service, or with a drain and a reboot where its changed keys or Talos ask for that."""
    last_report = found.reported_at if (found := node.node()) else None
    needs_reboot = bool(_keys_for_reboot(keys, node.props))
    if not needs_reboot:
        if any(key.startswith(_OF_THE_API_SERVER) for key in keys):
            node.leave_load_balancer()
        # A node that refuses its config serves as before.
        with back_on_failure(node.urn, node.name, node.put_back):
            needs_reboot = not node.machine.apply(config)
    if needs_reboot:
        with node.out_of_service():
            # Staged, the node shows until its boot that it has yet to come, whatever becomes of this run.
            node.machine.apply(config, staged=True)
            node.restart()
    time.sleep(SETTLE)
    if any(key.startswith(_OF_THE_KUBELET) for key in keys):
        node.gate.kubelet_reports(node.name, node.props.node_timeout, last_report)


def _runs_with(node: ChangingNode, config: str) -> bool:
    """Whether a new node has booted with its config, and no run was cut off at it since."""
    found = node.node()
    with suppress(TalosError):
        return found is not None and not found.is_left_out and node.machine.config() == config
    return False


def _live(node: ChangingNode) -> str:
    with suppress(TalosError):
        return node.machine.config()
    # It may be restarting, which is worth a wait.
    node.wait_answer()
    return node.machine.config()


def _has_drifted(props: NodeConfigProps) -> bool:
    """Whether the node runs with a different config, has no Node object any more, or is still cordoned by a change that was cut off."""
    node = KubernetesApi(props.kubeconfig, timeout=5).node(props.node_name)
    if node is None or node.is_left_out:
        return True
    live = _config_of(props, props.node_name, props.private_address)
    return bool(changed_keys(live, with_versions_of(live, unpack(props.machine_configuration))))


def _config_of_pool(props: NodeInputs) -> str | None:
    """Machine config of an existing node of the same pool; empty where there is none, None where the cluster does not tell."""
    names = re.compile(rf"{re.escape(props.cluster_name)}-{re.escape(props.pool)}(-g\d+)?-\d+")
    try:
        for node in KubernetesApi(props.kubeconfig, timeout=5).list_nodes():
            if names.fullmatch(node.name):
                return _config_of(props, node.name, node.internal_address)
    except Exception:
        # A preview of a new cluster knows no credentials, and one of a broken cluster has to continue.
        return None
    return ""


def _config_of(cluster: ChangeInputs, name: str, address: str) -> str:
    with Talosctl(cluster.talosconfig) as talosctl:
        return TalosNode(talosctl, name, address, cluster.control_planes).config()
