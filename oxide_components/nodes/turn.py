"""Update one node: observe it, compute the steps, and execute them once the safety checks pass."""

import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from hcloud.servers import BoundServer

from oxide_components.backups import etcd_snapshot
from oxide_components.engine.progress import comes_true
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import WantedNode
from oxide_components.formats.newer_documents import unreadable_parts
from oxide_components.settings.checks.upgrade_steps import talos_step_problem
from oxide_components.talos.config_diff import summary
from oxide_components.talos.node_api import is_lost
from oxide_components.talos.talosctl import TalosError
from oxide_components.talos.volume_changes import encrypted_volumes, for_running_node

from . import config_change, taints
from .actions import server_type
from .actions.talos_upgrade import System, TalosUpgrade
from .changing_node import ChangingNode
from .mark import Mark, digest, mark_of
from .observation import Observed, Power
from .steps import Step, config_changes, steps

REBOOT_AFTER = 120.0
"""Seconds to wait for a broken node to recover with its new config before rebooting it."""

SETTLE = 2.0
"""Seconds to wait for Talos to pass a new config on to its services."""


@dataclass(frozen=True, kw_only=True, repr=False)
class History:
    """
    Information about a node's earlier updates that no API reports, and that comes from the Pulumi
    state.
    """

    config: str = ""
    """
    The machine config that was last applied. It shows which of the node's taints Oxide has set, as
    opposed to users or controllers.
    """
    talos_version: str = ""
    """The Talos version from before an unfinished upgrade. Reverting to it is always allowed."""
    boots_other: bool = False
    """Whether the node's next boot may start a different Talos version than the running one."""
    has_old_taints: bool = False
    """Whether the Node object may have outdated taints, for example from an earlier server."""
    created_as: str = ""
    """The type of the node's server if that server was just created, otherwise empty."""
    expects_type: bool = True
    """
    Whether the preview showed a change of the server type.

    If not, and the server's type was changed outside Oxide, this update does not change it back.
    """
    expects_talos: bool = True
    """
    Whether the preview showed a change of the Talos version.

    If False, this update keeps a Talos version that was installed outside Oxide.
    """
    expects_restart: bool = True
    """Whether the preview named a restart of the node, as planned or as possible."""


@dataclass(repr=False)
class Turn:
    """
    The update of a single node within a rolling update.

    `take` observes the node and executes the steps that bring it to the desired state (`planned`).
    Afterwards, the caller has to wait until the node is healthy.
    """

    node: ChangingNode
    planned: WantedNode
    history: History = field(default_factory=History)

    def __post_init__(self) -> None:
        self.observed = Observed(name=self.node.name, is_control_plane=self.node.is_control_plane)
        """The node's most recently observed state."""
        self.upgrade: TalosUpgrade | None = None
        self.has_taints = False
        """Whether the desired taints have been set on the Node object."""
        self.is_unnoticed = False
        """Whether the change affects no running service, so that no health check is needed."""
        self._server: BoundServer | None = None
        self._was_marked: bool | None = None
        """
        Whether an earlier run left an unfinished change on the node, according to Oxide's
        annotations and labels on the Node object. None until the Node object is first queried.
        """
        self._has_restarted = False

    @property
    def wanted(self) -> WantedNode:
        """
        The node's desired state: `planned`, adjusted to the node's history.

        The result says whether an earlier run left a change unfinished. If not, it keeps a server
        type or Talos version that was changed outside Oxide, unless the preview showed a change of
        that value.
        """
        planned, observed, mark = self.planned, self.observed, self.node.mark
        is_unfinished = planned.is_unfinished or bool(self._was_marked)
        keeps_type = not (self.history.expects_type or is_unfinished) and observed.server_type
        return replace(
            planned,
            fallback_types=[keeps_type] if keeps_type else planned.fallback_types,
            is_held=planned.is_held or not (self.history.expects_talos or is_unfinished),
            needs_schematic=planned.needs_schematic or bool(mark and mark.replaces_talos),
            is_unfinished=is_unfinished and not self._has_restarted,
        )

    def take(self) -> None:
        """Execute all steps of the node's update."""
        todo, props = self._wake(), self.node.props
        rolled_back = props.run.cluster(props.cluster_name).rolled_back
        if Step.INSTALL in todo and self.node.name in rolled_back:
            # A repair has already tried this image.
            raise self._fallback_error()
        if self.node.is_new or (self.wanted.is_unfinished and self._may_have_members()):
            self.node.clear_stale_member()
        self._execute(todo)
        if Step.DRAIN not in todo:
            return
        # Observe the node again after the restart. Talos may have fallen back to the old version,
        # or the config may still have to be applied because the old version rejected it.
        self._has_restarted = True
        rest = self._wake()
        if Step.INSTALL in todo and Step.INSTALL in rest:
            rolled_back.add(self.node.name)
            if self._may_have_members():
                self.node.finish()
            raise self._fallback_error()
        if rest:
            self._execute(rest)

    def _may_have_members(self) -> bool:
        """Return False if etcd was never bootstrapped. A Kubernetes API response rules that out."""
        return self.observed.is_registered is not None or not self.node.awaits_bootstrap()

    def observe(self) -> Observed:
        """Query Kubernetes, Hetzner and Talos once, and return the node's state."""
        node = self.node
        found = Observed(name=node.name, is_control_plane=node.is_control_plane)
        found = found.with_kubernetes(node.api)
        if found.is_registered is not None:
            node.mark = mark_of(found.node, node.props.server_id)
            if self._was_marked is None:
                self._was_marked = bool(node.mark or (found.node and found.node.needs_restoring))
        self.observed = found
        if self.history.created_as and node.boot_id and not node.went_down:
            # The new server has responded, so it is on. This saves a Hetzner request per new node.
            found = replace(found, power=Power.ON, server_type=self.history.created_as)
        else:
            self._server = node.server()
            found = found.with_server(self._server)
        if found.power == Power.ON:
            found = self._with_talos(found)
        self.observed = found
        return found

    def _with_talos(self, found: Observed) -> Observed:
        node = self.node
        if not node.is_new:
            found = found.with_control_plane(node.health)
        found = found.with_config(node.machine)
        if found.node and found.node.talos_version and found.node.boot_id == node.boot_id != "":
            found = replace(found, talos_version=found.node.talos_version)
        else:
            found = found.with_version(node.machine)
        return found.with_schematic(node.machine) if self.wanted.needs_schematic else found

    def steps(self) -> list[Step]:
        """Return the steps that the most recent observation calls for."""
        return steps(self.observed, self.wanted, never_started=self.node.never_started)

    def _wake(self) -> list[Step]:
        """
        Observe the node, and return the steps that its update still needs.

        If the node's Talos API is unreachable, first start its server or change the server's type,
        where `steps` allows that. Raise if the node stays unreachable.
        """
        node = self.node
        done: list[Step] = []
        while True:
            observed = self._observe_patiently()
            todo = self.steps()
            if observed.config is not None and todo != [Step.WAIT]:
                return todo
            if todo[-1] in (Step.WAIT, *done):
                reason = observed.silent.get("Talos") or observed.down_reason
                raise node.silent_error(
                    f"{node.name} does not answer and cannot be changed: {reason}"
                )
            done.append(todo[-1])
            node.is_down = True
            self._execute_at_hetzner(todo[-1])

    def _observe_patiently(self) -> Observed:
        """Observe the node. If it is unreachable, first give it time to finish booting."""
        node = self.node
        if node.is_new:
            node.await_first_boot([self.planned.server_type, *self.planned.fallback_types])
        observed = self.observe()
        if observed.power == Power.GONE:
            raise node.gone_error()
        if "Talos" in observed.silent and not node.was_awaited:
            node.await_answer()
            return self.observe()
        return observed

    def _execute_at_hetzner(self, step: Step) -> None:
        """
        Execute a step that uses the Hetzner API because the node's Talos API is unreachable. Then
        wait for the node to boot.
        """
        node, server = self.node, self._known_server()
        if step == Step.START:
            server_type.start(node, server)
        elif self.observed.power == Power.OFF:
            self._type_change().change_and_start()
        else:
            change = self._type_change()
            with node.out_of_service():
                change.restart()

    def _execute(self, todo: Sequence[Step]) -> None:
        """Execute the steps for a node whose Talos API is reachable."""
        node, wanted, live = self.node, self.wanted, self.observed.config or ""
        keys = config_changes(self.observed, wanted)
        has_config = Step.APPLY in todo or Step.STAGE in todo
        config = for_running_node(live, wanted.config) if has_config and wanted.config else live
        if has_config:
            config_change.refuse(node.props, live, config)
        is_untouched = not (wanted.is_unfinished or node.is_new or node.went_down)
        is_unnoticed = is_untouched and todo == [Step.APPLY] and config_change.is_unnoticed(keys)
        if is_unnoticed and node.machine.apply(config):
            self.is_unnoticed = self.has_taints = True
            return
        self._begin(todo)
        if Step.DRAIN not in todo:
            self._change_in_service(config, keys, applies=bool(todo))
            return
        if Step.APPLY in todo and not self._apply(config, keys):
            todo = [*todo, Step.STAGE]
        self._restart(todo, config)

    def _begin(self, todo: Sequence[Step]) -> None:
        """
        Run the safety checks and version checks that must pass before the steps in `todo`.

        An earlier run may have installed a different Talos version without rebooting. Unless `todo`
        installs Talos anyway, this method also reverts that installation.
        """
        node = self.node
        node.is_down = bool(todo) and node.stays_down(self.observed)
        upgrade = self._upgrade(installs=Step.INSTALL in todo)
        if Step.CHANGE_TYPE in todo:
            self._type_change()
        if todo == [Step.APPLY] and not node.went_down:
            node.wait_for_others(goes_down=False)
        if Step.APPLY in todo and node.is_down and self._risks_vote():
            node.wait_for_others(goes_down=True)
        if todo:
            # When resuming a change, keep the details that the earlier run put in the
            # `oxide/change` annotation.
            mark = node.mark or Mark(server=node.props.server_id, wanted="")
            node.next_mark = replace(mark, wanted=digest(self.planned))
        if Step.INSTALL in todo:
            self._refuse_version()
        else:
            upgrade.revert_unbooted()

    def _risks_vote(self) -> bool:
        """
        Return whether applying the config could take down a healthy etcd member.

        The revert of the node's own unfinished change is exempt. It must stay possible while
        another control plane is down.
        """
        mark = self.node.mark
        if not self.observed.is_voting or (mark and mark.wanted != digest(self.planned)):
            return False
        return config_change.can_cut_off_etcd(config_changes(self.observed, self.wanted))

    def _change_in_service(self, config: str, keys: Sequence[str], *, applies: bool) -> None:
        node = self.node
        with node.drained_for(config_change.new_evicting_taints(self.observed, config)):
            self._set_taints(config)
            is_applied = not applies or self._apply(config, keys)
        if not is_applied:
            # Talos requires a reboot for this config, although Oxide expected that it would not.
            self._restart([Step.DRAIN, Step.STAGE, Step.REBOOT], config)
            return
        may_need_reboot = node.is_down and node.next_mark and node.next_mark.may_need_reboot
        if not may_need_reboot or self.recovers():
            return
        # The evidence that it was down is outdated: it may have recovered out of sight.
        node.is_down = False
        if node.stays_down(self.observe()):
            self._restart([Step.DRAIN, Step.REBOOT], config)

    def recovers(self) -> bool:
        """Wait for a node that is down to recover without a reboot, and return whether it did."""
        return comes_true(self.node.has_recovered, min(REBOOT_AFTER, self.node.props.node_timeout))

    def _refuse_version(self) -> None:
        """
        Raise if there is no supported path from the running Talos version to the desired one.

        The preview has the same check, but uses the version in the Pulumi state, which can differ
        from the running version.
        """
        node, running = self.node, self.observed.talos_version or ""
        version = self.planned.talos_version
        came_from = (self.history.talos_version, node.mark and node.mark.replaces_talos)
        if node.is_new or version in (running, *came_from):
            return
        if problem := talos_step_problem(running, version, runs_etcd=node.is_control_plane):
            raise OxideError(f"talosVersion: {node.name}: {problem}")

    def _restart(self, todo: Sequence[Step], config: str) -> None:
        """Drain the node, make all changes that need a reboot, and restart it once."""
        node, upgrade = self.node, self.upgrade if Step.INSTALL in todo else None
        if not self.history.expects_restart:
            keys = summary(config_changes(self.observed, self.wanted))
            raise OxideError(
                f"{node.name} needs a drain and a reboot to apply {keys or 'its settings'}, which "
                "the preview did not show. The next preview shows it"
            )
        restart = self._type_change().restart if Step.CHANGE_TYPE in todo else node.restart

        def stage_and_restart() -> None:
            node.write_mark(may_need_reboot=False)
            node.note_boot()
            if Step.STAGE in todo:
                self._stage(config, may_be_rejected=upgrade is not None)
            restart()

        if upgrade:
            upgrade.prepare(has_etcd=self._has_etcd())
        if Step.CHANGE_TYPE in todo and node.is_control_plane and not node.is_down:
            self._snapshot_if_encrypted(config)
        with node.out_of_service():
            with node.drained_for(config_change.new_evicting_taints(self.observed, config)):
                self._set_taints(config)
            if upgrade:
                self._remove_unreadable(config, upgrade.wanted.version)
                upgrade.run(stage_and_restart)
            else:
                stage_and_restart()

    def _snapshot_if_encrypted(self, config: str) -> None:
        """
        If the node's disk is encrypted, take an etcd snapshot. Call this before a server type
        change.

        The encryption key can depend on the server's UUID, which may change with the type. The node
        could then no longer unlock the disk that holds its etcd data.
        """
        if encrypted_volumes(config):
            etcd_snapshot.take_once(self.node.talosctl, self.node.props)

    def _remove_unreadable(self, config: str, version: str) -> None:
        """
        Prepare a downgrade to Talos `version`: if the older Talos cannot read the node's current
        machine config, apply the new one (`config`) now.

        Call this before installing the older Talos, because any reboot after the installation
        starts it.
        """
        if unreadable_parts(self.observed.config or "", version):
            self._apply(config, config_changes(self.observed, self.wanted))

    def _apply(self, config: str, keys: Sequence[str]) -> bool:
        """
        Apply a config without a reboot, and return True.

        If Talos requires a reboot for this config, change nothing and return False.
        """
        node = self.node
        node.say(f"applying {summary(keys) or 'its config'}")
        # Without a Node object, an earlier run could not record that it had changed the config.
        may_have_changed = self.wanted.is_unfinished and not self.observed.is_registered
        if node.is_down and (keys or may_have_changed):
            node.write_mark(may_need_reboot=True)
        node.write_mark()
        if config_change.restarts_api_server(keys):
            node.leave_load_balancer()
        # If Talos rejects the config, the node is unchanged and can return to service.
        with node.put_back_on_failure():
            if not node.machine.apply(config):
                return False
        time.sleep(SETTLE)
        if config_change.can_cut_off_kubelet(keys) or not keys:
            node.expect_sign_of_life(
                self.observed.node if config_change.restarts_kubelet(keys) else None
            )
        return True

    def _stage(self, config: str, *, may_be_rejected: bool) -> None:
        """
        Stage a machine config, so that Talos applies it at the next boot.

        Until that boot, the node reports its old config. If this run is interrupted, the next run
        therefore still sees that the config has to change.
        """
        try:
            self.node.machine.apply(config, staged=True)
        except TalosError as error:
            # During an upgrade, the running Talos can reject documents that only the new version
            # knows. Ignore that error: the config is then applied after the reboot.
            if is_lost(error) or not may_be_rejected:
                raise

    def _set_taints(self, config: str) -> None:
        """
        Update the taints on a worker's Node object to those in the machine config `config`.

        Call this before applying the new config. Oxide needs the node's old config to know which
        taints it has set itself and may remove, as opposed to taints from users or controllers.
        """
        node, live = self.node, self.observed.config or ""
        if not node.is_control_plane:
            had = [live, self.history.config or live]
            certain = self.has_taints or not (self.history.has_old_taints or self._was_marked)
            node.write_mark()
            taints.replace(node.api, node.name, node.urn, before=had, after=config, certain=certain)
        self.has_taints = True

    def _has_etcd(self) -> bool:
        """Return whether etcd is healthy enough to take a snapshot and prepare a version change."""
        node = self.node
        names = [one.name for one in node.props.control_planes]
        return not node.is_down or any(not node.health.etcd_reason(name) for name in names)

    def _upgrade(self, *, installs: bool) -> TalosUpgrade:
        node, wanted, running = self.node, self.wanted, self.observed.talos_version or ""
        boots_other = self.history.boots_other and not node.went_down
        if node.mark and node.mark.installed_in:
            node.note_boot()
            boots_other = node.mark.installed_in == node.boot_id
        system = System(running if wanted.is_held else wanted.talos_version, wanted.schematic_id)
        self.upgrade = TalosUpgrade(node, system, running, boots_other=boots_other)
        if wanted.is_unfinished or self.observed.is_voting is False:
            self.upgrade.refuse_old_etcd()
        if wanted.is_unfinished and not (installs or wanted.is_held):
            # The interrupted run may have enabled a downgrade in etcd that is no longer wanted. Try
            # once to cancel it.
            with suppress(TalosError):
                self.upgrade.prepare_etcd_minor()
        return self.upgrade

    def _type_change(self) -> server_type.TypeChange:
        return server_type.prepare(self.node, self._known_server(), self.planned.server_type)

    def _known_server(self) -> BoundServer:
        self._server = self._server or self.node.server()
        if self._server is None:
            raise self.node.gone_error()
        return self._server

    def _fallback_error(self) -> OxideError:
        node, wanted, now = self.node, self.planned, self.observed.talos_version
        image = ""
        if now == wanted.talos_version:
            image = f" with schematic {wanted.schematic_id[:8]}..."
        return OxideError(
            f"{node.name} did not boot Talos {wanted.talos_version}{image} and has rolled back to "
            f"{now} (check `talosctl -n {node.props.private_address} dmesg` for the cause)"
        )
