"""A different Talos version, or schematic, for an existing node. docs/operations.md, Upgrades, draws the steps."""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from oxide_components import go_yaml
from oxide_components.engine.progress import wait_until
from oxide_components.errors import OxideError, set_command
from oxide_components.facts.image_factory import installer_image
from oxide_components.facts.versions import etcd_of
from oxide_components.kubernetes.api import ApiUnavailableError
from oxide_components.kubernetes.cordon import back_on_failure
from oxide_components.nodes.waiting import wait_for
from oxide_components.settings.upgrade_steps import talos_with_etcd, talosctl_problem
from oxide_components.talos import etcd
from oxide_components.talos.machine_config import MASK_SIZE_FLAG, OLD_MASK_SIZE_FLAG
from oxide_components.talos.node_api import is_lost
from oxide_components.talos.talosctl import TalosError

from . import etcd_snapshot
from .cluster_node import STEP_TIMEOUT, ClusterNode
from .gates import GATE_TIMEOUT

_BUSY: Final = "another installation/upgrade is already in progress"
"""Talos' answer while an installer runs."""


def ensure(
    here: ClusterNode,
    version: str,
    schematic: str,
    *,
    has_to_match: bool,
    restart: Callable[[], None],
) -> bool:
    """
    Make the node run a Talos version; nothing to do is the common case. Where the new one does not boot, Talos starts the old one again.

    Args:
        has_to_match: Whether another schematic alone is a reason. Otherwise the node keeps what it was made with until its next upgrade.
        restart: Restarts the node.

    Returns:
        Whether it has restarted. Then it is still out of service, and the caller finishes it.

    Raises:
        OxideError: The node keeps its version, or has not come back.
    """
    running = here.version()
    is_left_behind = _is_left_behind(here, running, version)
    if running == version and (not has_to_match or schematic == _schematic(here)):
        if here.is_unfinished:
            # It may have failed on the way to another version, for which etcd has got ready.
            _admit_to_etcd(here, version)
            _rename_flag(here)
        return False
    if problem := talosctl_problem(here.talosctl.client_version(), version):
        raise OxideError(problem)
    _rename_flag(here)
    before = _schematic(here) or schematic
    if is_left_behind and not _has_api(here):
        # Without its etcd there is no cluster: nothing to take a snapshot of, and nobody to drain the node.
        here.say(f"installs Talos {version} over {running}, whose etcd is too old for its data")
        _install(here, version, schematic)
        restart()
    else:
        _prepare_etcd(here, version)
        is_resumed = may_boot_other(here)
        with here.out_of_service():
            here.say(f"installs Talos {version} over {running}")
            old, new = (running, before), (version, schematic)
            _install_and_restart(here, old, new, restart, is_resumed=is_resumed)
    here.boots_other = False
    now = here.machine.version()
    if now != version or (has_to_match and schematic != _schematic(here)):
        here.finish()
        raise OxideError(
            f"{here.name} did not boot Talos {version} and has gone back to {now} by itself "
            f"(`talosctl -n {here.props.private_address} dmesg` may tell why)"
        )
    return True


def may_boot_other(here: ClusterNode) -> bool:
    """Whether an earlier run may have installed something that was never booted."""
    node = here.node()
    return here.boots_other or (node is not None and node.is_marked)


def stay(here: ClusterNode, version: str, schematic: str) -> str:
    """
    Have a node that runs the wanted version boot that again: an earlier run, which has left it unfinished, may have installed another one.

    Args:
        schematic: That of nodes whose image does not tell its own.

    Returns:
        The version that it runs.

    Raises:
        OxideError: That is not certain yet. The node is in service.
    """
    running = here.version()
    if running != version:
        return running
    with back_on_failure(here.urn, here.name, here.finish):
        try:
            _install(here, running, _schematic(here) or schematic)
        except OxideError as error:
            raise OxideError(
                f"{here.name} may start another Talos than {running} with its next reboot, because {running} could not be installed "
                f"again: {error}"
            ) from None
    here.boots_other = False
    return running


def _rename_flag(here: ClusterNode) -> None:
    """Have the controller manager of a control plane start on each Talos version. All else of a new config comes after the upgrade."""
    if not here.props.is_control_plane:
        return
    config = here.machine.config()
    renamed = config.replace(f"{OLD_MASK_SIZE_FLAG}:", f"{MASK_SIZE_FLAG}:")
    if renamed != config:
        here.machine.apply(renamed)


def _prepare_etcd(here: ClusterNode, version: str) -> None:
    """Have a snapshot of etcd that either version can read, and an etcd that is ready for the new one."""
    if not here.props.is_control_plane:
        return
    # Not during an election, and not while a member is down.
    here.wait_for_others(goes_down=True)
    # First, because on a downgrade etcd converts its data, which either version can be restored from then.
    what = f"etcd to be ready for Talos {version}"
    wait_for(what, here.urn, GATE_TIMEOUT, lambda: _admit_to_etcd(here, version))
    # The others are healthy. Where its own etcd does not run, a node would be silent for as long as a snapshot may take.
    others_first = sorted(here.control_planes, key=lambda node: node.name == here.name)
    etcd_snapshot.take_once(here.talosctl, replace(here.props, control_planes=others_first))


_System = tuple[str, str]
"""Version and schematic."""


def _install_and_restart(
    here: ClusterNode,
    old: _System,
    new: _System,
    restart: Callable[[], None],
    *,
    is_resumed: bool,
) -> None:
    """
    Have a node that is out of service restart into a new system; where it does not get so far, it goes on with the old one.

    Args:
        is_resumed: Whether an earlier run may have installed something.
    """
    try:
        if is_resumed:
            # Boot loaders have two slots, and an installation takes the one that is not to boot next. If an earlier run has
            # installed something that was never booted, that is the running system's slot, and nothing would be left to fall
            # back to. No API of Talos tells, so the running system is put back first.
            here.boots_other = True
            _install(here, *old)
            here.boots_other = False
        _install(here, *new)
        here.boots_other = True
    except OxideError as error:
        reason = f"{here.name} keeps Talos {old[0]}: {error}"
        # Of Ctrl-C, the node knows nothing.
        here.boots_other |= is_lost(error) or not isinstance(error, TalosError)
        if is_lost(error):
            # Talos goes on by itself.
            _undo(here, old, new, reason)
        raise OxideError(reason) from None
    try:
        # An installation takes minutes, in which another node may have died.
        here.wait_for_others(goes_down=True)
        restart()
    except OxideError as error:
        if not here.is_down:
            _undo(here, old, new, str(error))
        raise


def _undo(here: ClusterNode, old: _System, new: _System, reason: str) -> None:
    """Have the node boot the old system again. Otherwise its next restart, whatever it is for, would be the upgrade."""
    try:
        _install(here, *old)
        here.boots_other = False
    except OxideError as failure:
        raise OxideError(
            f"{reason}. Talos {new[0]} may be installed and start with the next reboot of {here.name}, because {old[0]} could not be "
            f"installed again: {failure}"
        ) from None


def _is_left_behind(here: ClusterNode, running: str, version: str) -> bool:
    """
    Whether the node's etcd does not start because its data belongs to a newer one, as after a downgrade of Talos alone.

    Raises:
        OxideError: It is, and the wanted version would not change that.
    """
    if not (here.props.is_control_plane and here.is_unfinished):
        return False
    itself = next(node for node in here.control_planes if node.name == here.name)
    needed = etcd.left_behind_by(here.talosctl, itself)
    if needed is None:
        return False
    brings = etcd_of(version)
    if brings is None or brings >= needed:
        return True
    newer = talos_with_etcd(needed)
    fix = (
        f"Run {set_command('talosVersion', newer)}"
        if newer
        else "Update Oxide, set a newer talosVersion"
    )
    raise OxideError(
        f"etcd of {here.name} does not start: its data belongs to etcd {needed}, and Talos {running} has an older one. "
        f"{fix} and `pulumi up`; from there {version} can be reached"
    )


def _has_api(here: ClusterNode) -> bool:
    try:
        here.api.node(here.name)
    except ApiUnavailableError:
        return False
    return True


def _admit_to_etcd(here: ClusterNode, version: str) -> str | None:
    """Have etcd admit a control plane with the etcd of a Talos version; why it does not yet."""
    minor = etcd_of(version)
    if minor is None or not here.props.is_control_plane:
        return None
    return etcd.admit(here.talosctl, here.control_planes, minor)


def _install(here: ClusterNode, version: str, schematic: str) -> None:
    """Install what the node boots next."""
    image = installer_image(schematic, version)

    def reason() -> str | None:
        try:
            here.machine.run("upgrade", f"--image={image}", "--no-reboot", timeout=STEP_TIMEOUT)
        except TalosError as error:
            # What a killed run has begun goes on without it.
            if _BUSY in str(error) + error.output:
                return _BUSY
            raise
        except OxideError as error:
            # The next run installs both systems again, because it cannot tell which one is in which slot.
            raise OxideError(
                f"{error}. Talos may finish the installation of {version}, which then starts with the next reboot of {here.name}"
            ) from None
        return None

    wait_until(f"{here.name} to end an installation", here.urn, STEP_TIMEOUT, reason)


def _schematic(here: ClusterNode) -> str:
    """Schematic that the node's image was made from; empty for one that was not made by the Image Factory."""
    answer = here.machine.ask("get", "extensions", "-o", "yaml")
    try:
        documents = go_yaml.load_all(answer)
    except go_yaml.YAMLError:
        raise OxideError(f"{here.name} has not answered with its extensions") from None
    for document in documents:
        metadata = ((document or {}).get("spec") or {}).get("metadata") or {}
        if metadata.get("name") == "schematic":
            return str(metadata.get("version", ""))
    return ""
