"""
The installation of another Talos version or schematic on an existing node.

A control plane stays a member of etcd. The turn drains the node first, and restarts it afterwards.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from oxide_components.engine.progress import stop_if_interrupted, wait_until
from oxide_components.errors import OxideError, set_command
from oxide_components.facts.image_factory import installer_image
from oxide_components.facts.versions import etcd_of
from oxide_components.nodes.waiting import wait_for
from oxide_components.settings.checks.upgrade_steps import talos_with_etcd, talosctl_problem
from oxide_components.talos import etcd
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
    running: str
    """The Talos version that the node runs."""
    boots_other: bool
    """Whether the node may boot a different system than it runs. It is recorded after a failure, for the next run."""

    def prepare(self, *, has_etcd: bool) -> None:
        """Do all that needs no drain: pull the installer, prepare etcd and take its snapshot."""
        node, version = self.node, self.wanted.version
        if problem := talosctl_problem(node.talosctl.client_version(), version):
            raise OxideError(problem)
        self._pull()
        if not (node.is_control_plane and has_etcd):
            return
        # Not during an election, and not while a member is down.
        node.wait_for_others(goes_down=True)
        # First, because on a downgrade etcd converts its data, which either version can be restored from then.
        what = f"etcd to be ready for Talos {version}"
        wait_for(what, node.urn, GATE_TIMEOUT, self.prepare_etcd_minor)
        # The others are healthy. Where its own etcd does not run, a node would be silent for as long as a snapshot may take.
        others_first = sorted(node.props.control_planes, key=lambda one: one.name == node.name)
        etcd_snapshot.take_once(node.talosctl, replace(node.props, control_planes=others_first))

    def run(self, restart: Callable[[], None]) -> None:
        """Install the wanted system and restart. After a failure before that, keep the old one."""
        old = self._running_system()
        self._install_over(old)
        try:
            # An installation takes minutes, in which another node may have died.
            self.node.wait_for_others(goes_down=True)
            restart()
        except OxideError as error:
            if not self.node.went_down:
                self._revert(old, str(error))
            raise
        self.boots_other = False

    def revert_unbooted(self) -> None:
        """Have the node boot the system that it runs, whatever an earlier run has installed."""
        if not self.boots_other:
            return
        node = self.node
        risk = f"{node.name} may start another Talos than {self.running} with its next reboot"
        with node.put_back_on_failure(), self._installing_again(self.running, risk):
            self._install(self._running_system())

    def _pull(self) -> None:
        node, image = self.node, installer_image(self.wanted.schematic, self.wanted.version)
        node.say(f"pulling Talos {self.wanted.version}")
        try:
            node.machine.run("image", "pull", "--namespace=system", image, timeout=STEP_TIMEOUT)
        except TalosError as error:
            raise OxideError(f"{node.name} keeps Talos {self.running}: {error}") from None

    def _install_over(self, old: System) -> None:
        """Install the wanted system; where that fails, the node keeps the old one."""
        node = self.node
        node.say(f"installing Talos {self.wanted.version} over {old.version}")
        node.note_boot()
        came_from = node.mark.replaces_talos if node.mark else ""
        node.write_mark(replaces_talos=came_from or old.version, installed_in=node.boot_id)
        try:
            if self.boots_other:
                # If an earlier run has installed something that was never booted, the running system's slot would be overwritten.
                self._install(old)
                self.boots_other = False
            self._install(self.wanted)
            self.boots_other = True
        except OxideError as error:
            reason = f"{node.name} keeps Talos {old.version}: {error}"
            # After a lost answer or Ctrl-C, Talos continues by itself.
            was_interrupted = not isinstance(error, TalosError)
            self.boots_other |= is_lost(error) or was_interrupted
            if is_lost(error):
                self._revert(old, reason)
            elif not self.boots_other:
                self._note_reverted()
            raise OxideError(reason) from None

    def _revert(self, old: System, reason: str) -> None:
        """Without this, the node's next restart, whatever it is for, would be the upgrade."""
        risk = f"Talos {self.wanted.version} may be installed and start with the next reboot of {self.node.name}"
        with self._installing_again(old.version, f"{reason}. {risk}"):
            self._install(old)

    def _note_reverted(self) -> None:
        self.boots_other = False
        # If the mark stays, the next run only installs the running system once more.
        with suppress(OxideError):
            self.node.write_mark(installed_in="")

    @contextmanager
    def _installing_again(self, running: str, risk: str) -> Iterator[None]:
        try:
            yield
        except OxideError as error:
            reason = f"{risk}, because {running} could not be installed again: {error}"
            raise OxideError(reason) from None
        self._note_reverted()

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

        wait_until(f"{node.name} to finish an installation", node.urn, STEP_TIMEOUT, reason)

    def _running_system(self) -> System:
        return System(self.running, self.node.machine.schematic() or self.wanted.schematic)

    def prepare_etcd_minor(self) -> str | None:
        """Have etcd admit a control plane with the wanted version; why it does not yet."""
        minor = etcd_of(self.wanted.version)
        if minor is None or not self.node.props.is_control_plane:
            return None
        return etcd.prepare_for_minor(self.node.talosctl, self.node.props.control_planes, minor)

    def refuse_old_etcd(self) -> None:
        """Refuse a version whose etcd is too old for the node's data, as after a failed downgrade."""
        node, version, running = self.node, self.wanted.version, self.running
        needed = etcd.left_behind_by(node.talosctl, node.endpoint) if node.endpoint else None
        brings = etcd_of(version)
        if needed is None or brings is None or brings >= needed:
            return
        fix = "Update Oxide, set a newer talosVersion"
        if newer := talos_with_etcd(needed):
            fix = f"Run {set_command('talosVersion', newer)}"
        raise OxideError(
            f"etcd of {node.name} does not start: its data belongs to etcd {needed}, and Talos {running} has an older one. "
            f"{fix} and `pulumi up`; from there {version} can be reached"
        )
