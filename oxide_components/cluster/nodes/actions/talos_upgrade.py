"""
The actions that install another Talos version or schematic. A control plane stays an etcd member.

The boot loader has two slots. An installation overwrites the slot that is not set to boot next, and
makes it the default. Talos falls back to the other slot if the new one cannot be loaded or its
init process fails, but not after a kernel panic or a hang.
"""

from contextlib import suppress
from dataclasses import replace
from functools import partial

from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.node_api import InstallerBusyError, is_lost
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.backups import etcd_snapshot
from oxide_components.cluster.nodes.extensions import schematic_to_install
from oxide_components.cluster.nodes.journal import Do, boot_tag
from oxide_components.cluster.nodes.polling import GATE_TIMEOUT, wait_for
from oxide_components.cluster.nodes.steps import needs_system
from oxide_components.common.facts.image_factory import installer_image
from oxide_components.common.facts.talosctl_versions import talosctl_problem
from oxide_components.common.facts.versions import etcd_of
from oxide_components.common.process.progress import stop_if_interrupted, wait_until
from oxide_components.errors import OxideError
from oxide_components.settings.checks.upgrade_steps import etcd_fix, talos_step_problem
from oxide_components.settings.patches.newer_documents import unreadable_parts

from . import machine_config
from .managed_node import ManagedNode

STEP_TIMEOUT = 1800
"""Seconds to pull or install Talos, or to change a server type. talosctl allows the same."""


def prepare(node: ManagedNode) -> None:
    """Check the versions, pull the installer, prepare etcd and take an etcd snapshot."""
    version = node.wanted.talos_version
    _refuse_version(node)
    image = installer_image(schematic_to_install(node.view, node.wanted), version)
    if problem := talosctl_problem(node.talosctl.client_version(), version):
        raise OxideError(problem)
    node.report(f"pulling Talos {version}")
    try:
        node.machine.run_once("image", "pull", "--namespace=system", image, timeout=STEP_TIMEOUT)
    except TalosError as error:
        raise OxideError(f"{node.name} keeps Talos {node.view.talos_version}: {error}") from None
    endpoints = node.props.control_planes
    is_down = node.view.is_down
    if not node.endpoint or (
        is_down and all(node.health.etcd_reason(endpoint.name) for endpoint in endpoints)
    ):
        return
    etcd_snapshot.refuse_hosted_runner(node.props)
    # A downgrade converts etcd's data first, so that both etcd versions can restore the snapshot.
    node.record(Do.PREPARE)
    what = f"etcd to be ready for Talos {version}"
    wait_for(what, node.urn, GATE_TIMEOUT, partial(_prepare_etcd, node))
    # Prefer the other control planes, which are known to be healthy.
    others_first = sorted(endpoints, key=lambda endpoint: endpoint.name == node.name)
    etcd_snapshot.take_once(node.talosctl, replace(node.props, control_planes=others_first))


def install(node: ManagedNode) -> None:
    view = node.view
    wanted = node.wanted
    machine_config.set_taints(node)
    if unreadable_parts(view.config or "", wanted.talos_version):
        # Any reboot from now on starts the older Talos, which cannot read the current config.
        machine_config.apply(node)
    if view.has_unbooted_talos:
        # The installation would overwrite the slot of the running Talos, which is the fallback.
        reinstall(node)
    node.report(f"installing Talos {wanted.talos_version} over {view.talos_version}")
    before = (view.journal and view.journal.replaces_talos) or view.talos_version or ""
    node.record(Do.INSTALL, installed_in=boot_tag(node.boot_id), replaces_talos=before)
    try:
        _install(node, wanted.talos_version, schematic_to_install(view, wanted))
        node.has_installed = True
    except OxideError as error:
        # Talos continues an installation after a lost connection.
        node.has_installed = is_lost(error)
        if isinstance(error, TalosError) and not is_lost(error):
            node.record(Do.INSTALL, installed_in="")
        raise OxideError(f"{node.name} keeps Talos {view.talos_version}: {error}") from None


def reinstall(node: ManagedNode) -> None:
    """Make sure that the next boot starts the running Talos. No API reports the slots' contents."""
    running = node.view.talos_version or node.machine.version()
    try:
        schematic = node.machine.extensions().schematic
        _install(node, running, schematic or schematic_to_install(node.view, node.wanted))
    except OxideError as error:
        raise OxideError(
            f"{node.name} may boot a Talos version other than {running} on its next reboot, "
            f"because {running} could not be installed again: {error}"
        ) from None
    node.has_installed = False
    node.record(Do.REINSTALL, installed_in="")


def resume(node: ManagedNode) -> None:
    """Handle what an unfinished downgrade has left in etcd."""
    _refuse_old_etcd(node)
    if node.view.journal and not (node.wanted.is_held or needs_system(node.view, node.wanted)):
        # This cancels a downgrade that is no longer wanted.
        with suppress(TalosError):
            _prepare_etcd(node)


def _refuse_version(node: ManagedNode) -> None:
    """
    Raise if the running Talos cannot change to the desired version.

    The preview has the same check, but only knows the recorded version.
    """
    view = node.view
    version = node.wanted.talos_version
    came_from = (
        view.journal and view.journal.replaces_talos,
        view.recorded and view.recorded.journal and view.recorded.talos_version,
    )
    if view.is_new or Do.REBUILD in view.tried or version in (view.talos_version, *came_from):
        return
    running = view.talos_version or ""
    if problem := talos_step_problem(running, version, runs_etcd=view.is_control_plane):
        raise OxideError(f"talosVersion: {node.name}: {problem}")


def _install(node: ManagedNode, version: str, schematic: str) -> None:
    """Install a Talos version for the next boot, without rebooting."""
    image = installer_image(schematic, version)

    def reason() -> str | None:
        stop_if_interrupted(f"installing Talos {version}")
        try:
            node.machine.install(image, STEP_TIMEOUT)
        except InstallerBusyError as error:
            # An installation that a killed run started is still running.
            return str(error)
        except TalosError:
            raise
        except OxideError as error:
            raise OxideError(
                f"{error}. Talos may finish the installation of {version} anyway. If it does, "
                f"{node.name} boots that version on its next reboot"
            ) from None
        return None

    wait_until(f"{node.name} to finish an installation", node.urn, STEP_TIMEOUT, reason)


def _prepare_etcd(node: ManagedNode) -> str | None:
    """Return why etcd does not accept a member of the desired Talos yet, or None."""
    minor = etcd_of(node.wanted.talos_version)
    endpoints = node.props.control_planes
    return etcd.prepare_for_minor(node.talosctl, endpoints, minor) if minor else None


def _refuse_old_etcd(node: ManagedNode) -> None:
    """Raise if the desired Talos has an etcd that is too old for the node's data."""
    running = node.view.talos_version or ""
    version = running if node.wanted.is_held else node.wanted.talos_version
    needed = etcd.minor_needed_by_data(node.talosctl, node.endpoint) if node.endpoint else None
    brings = etcd_of(version)
    if needed is None or brings is None or brings >= needed:
        return
    fix = etcd_fix(needed)
    raise OxideError(
        f"etcd on {node.name} cannot start: its data needs etcd {needed}, and Talos {running} "
        f"has an older version of etcd. {fix}, then run `pulumi up`. Once etcd is running "
        f"again, you can change to Talos {version}"
    )
