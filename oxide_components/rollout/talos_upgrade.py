"""
A different Talos version, or schematic, for an existing node.

Snapshot of etcd, drain, installation, restart, with gates between them. `node` then waits until the node is healthy, and uncordons it.
A control plane stays a member of etcd, and is away from the load balancer meanwhile. `order` has each wait for the one before it.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from oxide_components.engine.progress import stop_if_interrupted, wait_until
from oxide_components.errors import OxideError, set_command
from oxide_components.facts.image_factory import installer_image
from oxide_components.facts.versions import etcd_of
from oxide_components.nodes.cluster_node import back_on_failure
from oxide_components.nodes.waiting import is_api_down, wait_for
from oxide_components.settings.upgrade_steps import talos_with_etcd, talosctl_problem
from oxide_components.talos import etcd
from oxide_components.talos.machine_config import MASK_SIZE_FLAG, OLD_MASK_SIZE_FLAG
from oxide_components.talos.node_api import is_lost
from oxide_components.talos.talosctl import TalosError

from . import etcd_snapshot
from .changing_node import STEP_TIMEOUT, ChangingNode
from .gates import GATE_TIMEOUT

_BUSY: Final = "another installation/upgrade is already in progress"
"""Talos' answer while an installer runs."""


class System(NamedTuple):
    """What Talos installs and boots."""

    version: str
    schematic: str


@dataclass
class TalosUpgrade:
    """
    Brings one node to the wanted system.

    A boot loader has two slots. An installation takes the one that is not to boot next, and where that does not boot, Talos falls back to
    the other. No API tells what the slots hold, so where that is in doubt, the running system is installed again.
    """

    node: ChangingNode
    wanted: System
    needs_schematic: bool
    """Whether a different schematic alone is a reason. Otherwise the node keeps that of its image until its next upgrade."""
    boots_other: bool
    """Whether the node may boot a different system than it runs. It is recorded after a failure, for the next run."""

    def run(self, running: str, restart: Callable[[], None]) -> None:
        """Upgrade the node unless it runs the wanted system. Afterwards it is still out of service, unless it has failed before its restart."""
        node, version = self.node, self.wanted.version
        repairs_etcd = self._would_repair_etcd(running)
        if self._is_wanted(running):
            if node.is_unfinished:
                # It may have failed on the way to a different version, for which etcd was prepared. One attempt: `finish` waits for its member.
                self._prepare_etcd_minor()
                self._rename_mask_size_flag()
            return
        if problem := talosctl_problem(node.talosctl.client_version(), version):
            raise OxideError(problem)
        self._rename_mask_size_flag()
        old = self._system(running)
        if repairs_etcd and is_api_down(node.api, node.name):
            # Without its etcd there is no cluster: nothing to take a snapshot of, and no API to drain the node.
            node.say(f"installs Talos {version} over {running}, whose etcd is too old for its data")
            self.boots_other = True
            self._install(self.wanted)
            restart()
        else:
            self._prepare_etcd()
            is_resumed = self._is_in_doubt()
            # Undone here after a failure before the restart, and otherwise by `finish`.
            with node.out_of_service():
                self._install_over(old, is_resumed=is_resumed)
                self._restart_or_revert(old, restart)
        self.boots_other = False
        if not self._is_wanted(now := node.machine.version()):
            node.finish()
            image = f" with schematic {self.wanted.schematic[:8]}..." if now == version else ""
            raise OxideError(
                f"{node.name} did not boot Talos {version}{image} and has gone back to {now} by itself "
                f"(`talosctl -n {node.props.private_address} dmesg` may tell why)"
            )

    def revert_unbooted(self) -> str:
        """Have a node that runs the wanted version boot it again, whatever an earlier run has installed. Returns the version that it runs, if that is in doubt, else the wanted one."""
        node = self.node
        running = node.version() if self._is_in_doubt() else None
        if running == self.wanted.version:
            with back_on_failure(node.urn, node.name, node.finish):
                risk = f"{node.name} may start another Talos than {running} with its next reboot"
                with self._installing_again(running, risk):
                    self._install(self._system(running))
        return running or self.wanted.version

    def _prepare_etcd(self) -> None:
        """Have an etcd that is ready for the wanted version, and a snapshot that either version can read."""
        node = self.node
        if not node.props.is_control_plane:
            return
        # Not during an election, and not while a member is down.
        node.wait_for_others(goes_down=True)
        # First, because on a downgrade etcd converts its data, which either version can be restored from then.
        what = f"etcd to be ready for Talos {self.wanted.version}"
        wait_for(what, node.urn, GATE_TIMEOUT, self._prepare_etcd_minor)
        # The others are healthy. Where its own etcd does not run, a node would be silent for as long as a snapshot may take.
        others_first = sorted(node.props.control_planes, key=lambda one: one.name == node.name)
        etcd_snapshot.take_once(node.talosctl, replace(node.props, control_planes=others_first))

    def _install_over(self, old: System, *, is_resumed: bool) -> None:
        """Install the wanted system; where that fails, the node keeps the old one."""
        self.node.say(f"installs Talos {self.wanted.version} over {old.version}")
        try:
            if is_resumed:
                # If an earlier run has installed something that was never booted, the running system's slot would be overwritten.
                self.boots_other = True
                self._install(old)
                self.boots_other = False
            self._install(self.wanted)
            self.boots_other = True
        except OxideError as error:
            reason = f"{self.node.name} keeps Talos {old.version}: {error}"
            # After a lost answer or Ctrl-C, Talos continues by itself.
            was_interrupted = not isinstance(error, TalosError)
            self.boots_other |= is_lost(error) or was_interrupted
            if is_lost(error):
                self._revert(old, reason)
            raise OxideError(reason) from None

    def _restart_or_revert(self, old: System, restart: Callable[[], None]) -> None:
        try:
            # An installation takes minutes, in which another node may have died.
            self.node.wait_for_others(goes_down=True)
            restart()
        except OxideError as error:
            if not self.node.went_down:
                self._revert(old, str(error))
            raise

    def _revert(self, old: System, reason: str) -> None:
        """Without this, the node's next restart, whatever it is for, would be the upgrade."""
        risk = f"Talos {self.wanted.version} may be installed and start with the next reboot of {self.node.name}"
        with self._installing_again(old.version, f"{reason}. {risk}"):
            self._install(old)

    @contextmanager
    def _installing_again(self, running: str, risk: str) -> Iterator[None]:
        try:
            yield
        except OxideError as error:
            reason = f"{risk}, because {running} could not be installed again: {error}"
            raise OxideError(reason) from None
        self.boots_other = False

    def _install(self, system: System) -> None:
        """Install what the node boots next."""
        node, image = self.node, installer_image(system.schematic, system.version)

        def reason() -> str | None:
            stop_if_interrupted(f"installing Talos {system.version}")
            try:
                node.machine.run("upgrade", f"--image={image}", "--no-reboot", timeout=STEP_TIMEOUT)
            except TalosError as error:
                # What a killed run has begun continues without it.
                if _BUSY in str(error) + error.output:
                    return _BUSY
                raise
            except OxideError as error:
                raise OxideError(
                    f"{error}. Talos may finish the installation of {system.version}, which then starts with the next reboot of {node.name}"
                ) from None
            return None

        wait_until(f"{node.name} to end an installation", node.urn, STEP_TIMEOUT, reason)

    def _is_in_doubt(self) -> bool:
        """Whether an earlier run may have installed something that was never booted. One that was killed has left only its mark on the Node object."""
        found = self.node.node()
        return self.boots_other or (found is not None and found.is_marked)

    def _is_wanted(self, running: str) -> bool:
        if running != self.wanted.version:
            return False
        return not self.needs_schematic or self.node.schematic() == self.wanted.schematic

    def _system(self, running: str) -> System:
        return System(running, self.node.schematic() or self.wanted.schematic)

    def _rename_mask_size_flag(self) -> None:
        """Have the controller manager of a control plane start on each Talos version. All else of a new config comes after the upgrade."""
        if self.node.props.is_control_plane:
            config = self.node.machine.config()
            renamed = config.replace(f"{OLD_MASK_SIZE_FLAG}:", f"{MASK_SIZE_FLAG}:")
            if renamed != config:
                self.node.machine.apply(renamed)

    def _prepare_etcd_minor(self) -> str | None:
        """Have etcd admit a control plane with the wanted version; why it does not yet."""
        minor = etcd_of(self.wanted.version)
        if minor is None or not self.node.props.is_control_plane:
            return None
        return etcd.prepare_for_minor(self.node.talosctl, self.node.props.control_planes, minor)

    def _would_repair_etcd(self, running: str) -> bool:
        """Whether the node's etcd is too old for its data, as after a downgrade of Talos alone, and the wanted version cures that. One that does not is refused."""
        node, version = self.node, self.wanted.version
        if not (node.props.is_control_plane and node.is_unfinished):
            return False
        needed = etcd.left_behind_by(node.talosctl, node.endpoint)
        if needed is None:
            return False
        brings = etcd_of(version)
        if brings is None or brings >= needed:
            return True
        fix = "Update Oxide, set a newer talosVersion"
        if newer := talos_with_etcd(needed):
            fix = f"Run {set_command('talosVersion', newer)}"
        raise OxideError(
            f"etcd of {node.name} does not start: its data belongs to etcd {needed}, and Talos {running} has an older one. "
            f"{fix} and `pulumi up`; from there {version} can be reached"
        )
