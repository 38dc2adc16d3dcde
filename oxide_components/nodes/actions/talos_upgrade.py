"""
Install a different Talos version or schematic on an existing node.

A control plane remains an etcd member during the upgrade. The caller drains the node before the
installation, and restarts it afterwards.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from oxide_components.backups import etcd_snapshot
from oxide_components.engine.progress import stop_if_interrupted, wait_until
from oxide_components.errors import OxideError, set_command
from oxide_components.facts.image_factory import installer_image
from oxide_components.facts.versions import etcd_of
from oxide_components.nodes.changing_node import STEP_TIMEOUT, ChangingNode
from oxide_components.nodes.gates import GATE_TIMEOUT
from oxide_components.nodes.waiting import wait_for
from oxide_components.settings.checks.upgrade_steps import talos_with_etcd, talosctl_problem
from oxide_components.talos import etcd
from oxide_components.talos.node_api import is_lost
from oxide_components.talos.talosctl import TalosError

_BUSY: Final = "another installation/upgrade is already in progress"
"""The error that Talos returns while another installation is running."""


class System(NamedTuple):
    """A Talos version together with its Image Factory schematic."""

    version: str
    schematic: str


@dataclass
class TalosUpgrade:
    """
    Upgrades or downgrades Talos on one node.

    The boot loader has two slots, each with one Talos installation. A new installation overwrites
    the slot that is not set to boot next, and makes it the default. If it fails to boot, Talos
    falls back to the other slot.

    No API reports the slots' contents. If Oxide is unsure which version will boot next, it installs
    the running version again.
    """

    node: ChangingNode
    wanted: System
    running: str
    """The Talos version that the node runs."""
    boots_other: bool
    """
    Whether the next boot may start a different Talos version than the running one. After a failure,
    this is saved in the Pulumi state.
    """

    def prepare(self, *, has_etcd: bool) -> None:
        """Before the drain: pull the installer image, prepare etcd and take an etcd snapshot."""
        node, version = self.node, self.wanted.version
        if problem := talosctl_problem(node.talosctl.client_version(), version):
            raise OxideError(problem)
        self._pull()
        if not (node.is_control_plane and has_etcd):
            return
        # Do not touch etcd during a leader election or while a member is down.
        node.wait_for_others(goes_down=True)
        # Prepare etcd before taking the snapshot. For a downgrade, the preparation converts etcd's
        # data to the older format, so that both etcd versions can restore the snapshot.
        what = f"etcd to be ready for Talos {version}"
        wait_for(what, node.urn, GATE_TIMEOUT, self.prepare_etcd_minor)
        # Take the snapshot from another control plane if possible, because these are known to be
        # healthy. If this node's etcd is down, a request to it would hang until the timeout.
        others_first = sorted(node.props.control_planes, key=lambda one: one.name == node.name)
        etcd_snapshot.take_once(node.talosctl, replace(node.props, control_planes=others_first))

    def run(self, restart: Callable[[], None]) -> None:
        """
        Install the desired Talos version, then restart the node through the `restart` callback.

        If an error occurs before the node goes down, reinstall the old version.
        """
        old = self._running_system()
        self._install_over(old)
        try:
            # Repeat the safety checks: the installation takes minutes, and another node may have
            # failed in that time.
            self.node.wait_for_others(goes_down=True)
            restart()
        except OxideError as error:
            if not self.node.went_down:
                self._revert(old, str(error))
            raise
        self.boots_other = False

    def revert_unbooted(self) -> None:
        """
        Make sure that the node's next reboot starts the Talos version that it is running now.

        An earlier run may have installed a different version without rebooting. If so
        (`boots_other`), the running version is installed again.
        """
        if not self.boots_other:
            return
        node = self.node
        risk = f"{node.name} may boot a Talos version other than {self.running} on its next reboot"
        with node.put_back_on_failure(), self._installing_again(self.running, risk):
            self._install(self._running_system())

    def _pull(self) -> None:
        node, image = self.node, installer_image(self.wanted.schematic, self.wanted.version)
        node.say(f"pulling Talos {self.wanted.version}")
        try:
            node.machine.run_once(
                "image", "pull", "--namespace=system", image, timeout=STEP_TIMEOUT
            )
        except TalosError as error:
            raise OxideError(f"{node.name} keeps Talos {self.running}: {error}") from None

    def _install_over(self, old: System) -> None:
        """Install the desired Talos. If that fails, the node keeps the old version."""
        node = self.node
        node.say(f"installing Talos {self.wanted.version} over {old.version}")
        node.note_boot()
        came_from = node.mark.replaces_talos if node.mark else ""
        node.write_mark(replaces_talos=came_from or old.version, installed_in=node.boot_id)
        try:
            if self.boots_other:
                # An earlier run installed a version that never booted, so the next installation
                # overwrites the slot of the running version. Reinstall the running version first,
                # to keep it as the fallback.
                self._install(old)
                self.boots_other = False
            self._install(self.wanted)
            self.boots_other = True
        except OxideError as error:
            reason = f"{node.name} keeps Talos {old.version}: {error}"
            # After a lost connection or Ctrl-C, Talos continues the installation by itself.
            was_interrupted = not isinstance(error, TalosError)
            self.boots_other |= is_lost(error) or was_interrupted
            if is_lost(error):
                self._revert(old, reason)
            elif not self.boots_other:
                self._note_reverted()
            raise OxideError(reason) from None

    def _revert(self, old: System, reason: str) -> None:
        """
        Reinstall the old Talos version, so that a later reboot does not start the new one
        unexpectedly.
        """
        risk = f"{self.node.name} may boot Talos {self.wanted.version} on its next reboot"
        with self._installing_again(old.version, f"{reason}. {risk}"):
            self._install(old)

    def _note_reverted(self) -> None:
        self.boots_other = False
        # Ignore errors: a stale annotation only makes the next run reinstall the running Talos.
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
        """Install a Talos version for the next boot, without rebooting."""
        node, image = self.node, installer_image(system.schematic, system.version)

        def reason() -> str | None:
            stop_if_interrupted(f"installing Talos {system.version}")
            try:
                node.machine.run_once(
                    "upgrade", f"--image={image}", "--no-reboot", timeout=STEP_TIMEOUT
                )
            except TalosError as error:
                # An installation that a killed run started is still running. Wait for it.
                if _BUSY in str(error) + error.output:
                    return _BUSY
                raise
            except OxideError as error:
                raise OxideError(
                    f"{error}. Talos may finish the installation of {system.version} anyway. If "
                    f"it does, {node.name} boots that version on its next reboot"
                ) from None
            return None

        wait_until(f"{node.name} to finish an installation", node.urn, STEP_TIMEOUT, reason)

    def _running_system(self) -> System:
        return System(self.running, self.node.machine.schematic() or self.wanted.schematic)

    def prepare_etcd_minor(self) -> str | None:
        """
        Prepare the etcd cluster for this node's change of etcd version, for example by enabling a
        downgrade.

        The desired Talos version determines the new etcd minor version. Return None once the etcd
        cluster is ready for that version, otherwise the reason why it is not.
        """
        minor = etcd_of(self.wanted.version)
        if minor is None or not self.node.props.is_control_plane:
            return None
        return etcd.prepare_for_minor(self.node.talosctl, self.node.props.control_planes, minor)

    def refuse_old_etcd(self) -> None:
        """
        Raise if the desired Talos version includes an etcd that is too old for the node's data.

        This can happen after a failed downgrade.
        """
        node, version, running = self.node, self.wanted.version, self.running
        needed = etcd.minor_needed_by_data(node.talosctl, node.endpoint) if node.endpoint else None
        brings = etcd_of(version)
        if needed is None or brings is None or brings >= needed:
            return
        fix = "Install a newer version of Oxide and set a newer talosVersion"
        if newer := talos_with_etcd(needed):
            fix = f"Run {set_command('talosVersion', newer)}"
        raise OxideError(
            f"etcd on {node.name} cannot start: its data needs etcd {needed}, and Talos {running} "
            f"has an older version of etcd. {fix}, then run `pulumi up`. Once etcd is running "
            f"again, you can change to Talos {version}"
        )
