"""Copies of upstream Go modules, patched so that real nodes can run on a shared host."""

import shutil
from dataclasses import dataclass
from pathlib import Path

from lab import paths
from lab.tools.build import source
from lab.tools.errors import InstallError

_LAB = paths.ROOT / "lab"


@dataclass(frozen=True)
class _Change:
    file: str
    old: str
    """Must occur in the file exactly once."""
    new: str


TALOS = "v1.14.1"
"""The version that `lab/real/go.mod` requires."""

_TALOS_SUM = "h1:hBTn0gwcy0WK6gHsijCtHZCED1BtzA3Wh3w41NL6s3s="

RUNC = "v1.5.1"
"""The version that Talos has."""

_RUNC_SUM = "h1:zgJPvESRUNz2UhHTG436ZIewGbQoJDAO9HRyyarggfY="

_SERVER = "internal/app/machined/internal/server/v1alpha1/v1alpha1_server.go"
_CONTROLLERS = "internal/app/machined/pkg/controllers"
_RUNTIME = "internal/app/machined/pkg/runtime"
_REGISTRATION = f"{_RUNTIME}/v1alpha2/v1alpha2_controller.go"
_PLATFORM = f"{_RUNTIME}/v1alpha1/platform/container/container.go"
_TALOS = (
    # Validate configs as on a cloud server: container mode would require a different config.
    _Change(
        _REGISTRATION,
        "ValidationMode: ctrl.v1alpha1Runtime.State().Platform().Mode()",
        "ValidationMode: runtime.ModeCloud",
    ),
    _Change(
        _SERVER,
        "Mode:      s.Controller.Runtime().State().Platform().Mode(),\n\t\tinstalled",
        "Mode:      runtime.ModeCloud,\n\t\tinstalled",
    ),
    # lab-node passes the installed version and the public IP address to the container.
    _Change(
        _PLATFORM,
        "\n// Container is a platform",
        '\nfunc init() {\n\tif tag := os.Getenv("TALOSTAG"); tag != "" {\n\t\tversion.Tag = tag\n\t}\n}\n'
        "\n// Container is a platform",
    ),
    _Change(
        _PLATFORM,
        "\tnetworkConfig.Metadata = ",
        '\tif external, err := netip.ParseAddr(os.Getenv("TALOSADDRESS")); err == nil {\n'
        "\t\tnetworkConfig.ExternalIPs = []netip.Addr{external}\n\t}\n\n\tnetworkConfig.Metadata = ",
    ),
    _Change(_PLATFORM, '\t"log"\n', '\t"log"\n\t"net/netip"\n'),
    _Change(
        _PLATFORM,
        'resources/runtime"\n',
        'resources/runtime"\n\t"github.com/siderolabs/talos/pkg/machinery/version"\n',
    ),
    _Change(
        f"{_CONTROLLERS}/network/node_address.go",
        "if ip.Addr().IsLoopback() ||",
        "if ip.Addr().IsLoopback() && addr.TypedSpec().LinkName != externalLink ||",
    ),
    _Change(_REGISTRATION, "\t\t&network.EthernetSpecController{},\n", ""),
    _Change(_REGISTRATION, "\t\t&network.EthernetStatusController{},\n", ""),
    # lab-node emulates reboots, upgrades and resets. A file in /boot signals the last two.
    _Change(
        f"{_RUNTIME}/mode.go",
        "all ^ uint64(Reboot|Shutdown|Upgrade|Rollback|MetaKV)",
        "all ^ uint64(Rollback|MetaKV)",
    ),
    _Change(
        "internal/app/lifecycle/lifecycle.go",
        '\t\treturn status.Error(codes.FailedPrecondition, "upgrade is not supported in container mode")\n',
        '\t\tif err := os.WriteFile("/boot/installer", []byte(req.GetSource().GetImageName()), 0o600); err != nil {\n'
        "\t\t\treturn status.Error(codes.Internal, err.Error())\n\t\t}\n\n"
        "\t\treturn ss.Send(&machine.LifecycleServiceUpgradeResponse{Progress: &machine.LifecycleServiceInstallProgress{\n"
        "\t\t\tResponse: &machine.LifecycleServiceInstallProgress_ExitCode{},\n\t\t}})\n",
    ),
    _Change("internal/app/lifecycle/lifecycle.go", '\t"fmt"\n', '\t"fmt"\n\t"os"\n'),
    _Change(
        _SERVER,
        "if len(in.GetSystemPartitionsToWipe()) > 0 {",
        "if len(in.GetSystemPartitionsToWipe()) > 0 && !s.Controller.Runtime().State().Platform().Mode().InContainer() {",
    ),
    _Change(
        f"{_RUNTIME}/v1alpha1/v1alpha1_sequencer.go",
        "\tcase runtime.ModeContainer:\n\t\tphases = phases.AppendList(stopAllPhaselist(r, false)).\n"
        '\t\t\tAppend(\n\t\t\t\t"shutdown",\n\t\t\t\tShutdown,\n\t\t\t)\n',
        "",
    ),
    _Change(
        f"{_RUNTIME}/v1alpha1/v1alpha1_sequencer_tasks.go",
        "\t\treturn r.State().V1Alpha2().Resources().Create(ctx, resourceruntime.NewMachineResetSignal())",
        '\t\tif err = os.WriteFile("/boot/wipe", nil, 0o600); err != nil {\n\t\t\treturn err\n\t\t}\n\n'
        "\t\treturn r.State().V1Alpha2().Resources().Create(ctx, resourceruntime.NewMachineResetSignal())",
    ),
    # Images come from the lab, which listens at the address of Talos' image cache.
    _Change(
        f"{_CONTROLLERS}/cri/registries_config.go",
        "if imageCacheConfig != nil && imageCacheConfig.TypedSpec()",
        "if containermode.InContainer() || imageCacheConfig != nil && imageCacheConfig.TypedSpec()",
    ),
    _Change(
        f"{_CONTROLLERS}/cri/registries_config.go",
        "= &cri.RegistryMirrorConfig{}",
        "= &cri.RegistryMirrorConfig{MirrorSkipFallback: true}",
    ),
    _Change(
        f"{_CONTROLLERS}/cri/registries_config.go",
        '\tconfig2 "',
        '\t"github.com/siderolabs/talos/internal/pkg/containermode"\n\tconfig2 "',
    ),
    # Support hosts with cgroups v1, which Talos itself does not use.
    _Change(
        f"{_CONTROLLERS}/k8s/kubelet_spec.go",
        "\t\t\tkubeletConfig.ProtectKernelDefaults = false\n",
        "\t\t\tkubeletConfig.ProtectKernelDefaults = false\n\t\t\tkubeletConfig.FailCgroupV1 = new(false)\n",
    ),
    _Change(
        "internal/app/machined/pkg/system/services/kubelet.go",
        'Source: constants.CgroupMountPath, Options: []string{"bind"',
        'Source: constants.CgroupMountPath, Options: []string{"rbind"',
    ),
    # On some hosts, even root may not lower an OOM score.
    _Change(
        "internal/app/machined/pkg/system/runner/process/process.go",
        "!ok || pathError.Err != syscall.ENOENT {",
        "!ok || (pathError.Err != syscall.ENOENT && pathError.Err != syscall.EACCES) {",
    ),
)

_REMOVED_FILES = (
    # They tune network cards with a fork of a library that no registry has.
    f"{_CONTROLLERS}/network/ethernet_spec.go",
    f"{_CONTROLLERS}/network/ethernet_status.go",
)

_RUNC = (
    _Change(
        "libcontainer/nsenter/nsexec.c",
        'bail("failed to update /proc/self/oom_score_adj")',
        'write_log(WARNING, "failed to update /proc/self/oom_score_adj")',
    ),
    # Treat capabilities that root lacks on this host as unknown, so that runc skips them.
    _Change(
        "libcontainer/capabilities/capabilities.go",
        "\tfor _, c := range list {\n",
        "\tfor _, c := range list {\n\t\tif has, err := capability.GetBound(c); err == nil && !has {\n\t\t\tcontinue\n\t\t}\n\n",
    ),
)


def prepare() -> None:
    """
    Creates the patched copies. The go.mod in `lab/real` points to the copy of Talos.

    Raises:
        InstallError: a module cannot be downloaded, or a patch does not apply.
    """
    _change("talos", source(f"github.com/siderolabs/talos@{TALOS}", _LAB, _TALOS_SUM), _TALOS)
    for file in _REMOVED_FILES:
        (copy_of("talos") / file).unlink()
    _change("runc", source(f"github.com/opencontainers/runc@{RUNC}", _LAB, _RUNC_SUM), _RUNC)


def copy_of(name: str) -> Path:
    """The directory of a module's copy. `name` is the last element of the module path."""
    return paths.LAB / "modules" / name


def copy(original: Path, target: Path) -> None:
    """Makes a writable copy of a directory in Go's read-only module cache."""
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(original, target, copy_function=shutil.copyfile)
    for folder in (target, *(path for path in target.rglob("*") if path.is_dir())):
        folder.chmod(0o755)


def _change(name: str, original: Path, changes: tuple[_Change, ...]) -> None:
    copy(original, copy_of(name))
    for change in changes:
        file = copy_of(name) / change.file
        text = file.read_text()
        if text.count(change.old) != 1:
            raise InstallError(f"{name}: {change.file} does not have {change.old!r} once")
        file.write_text(text.replace(change.old, change.new))
