"""Installs the real Talos and the real Cilium: what `LAB_NODES=real` needs."""

import os
import re
import shutil
from pathlib import Path

from lab import paths
from lab.tools import changed_modules, debian, stamps
from lab.tools.build import build, recipe, source
from lab.tools.catalog import Executable, Tool, kubernetes_variables, pinned
from lab.tools.errors import InstallError
from lab.tools.progress import Progress

NAME = "real-nodes"
"""Name in `lab install`."""

TALOS_VERSION = "v1.14.9"
"""The `talosVersion` for real nodes. They run `changed_modules.TALOS`, whichever they report."""

_SOURCE = paths.ROOT / "lab" / "real"
_REAL = paths.REAL_NODES
_BIN = _REAL / "bin"
_IMAGES = _REAL / "images"

_AGENT_TOOLS = (
    "bash",
    "bpftool",
    "busybox-static",
    "ca-certificates",
    # Cilium's agent compiles its programs for the kernel when it starts.
    "clang-19",
    "coreutils",
    "grep",
    "ipset",
    "iproute2",
    "iptables",
    "kmod",
    "llvm-19",
    "mount",
    "sed",
)


_FOLDERS = (
    ".extra",
    "boot",
    "dev",
    "etc/cni/net.d",
    "etc/containerd",
    "etc/cri/conf.d/hosts",
    "etc/kubernetes/manifests",
    "etc/lvm",
    "etc/pki",
    "etc/selinux/targeted/contexts/files",
    "etc/ssl/certs",
    "mnt",
    "opt/cni/bin",
    "opt/containerd/bin",
    "opt/containerd/lib",
    "proc",
    "root",
    "run",
    "sys",
    "system",
    "tmp",
    "usr/bin",
    "usr/etc",
    "usr/lib/firmware",
    "usr/lib/modules",
    "usr/lib/udev/rules.d",
    "usr/libexec",
    "usr/local/lib/kubelet/credentialproviders",
    "usr/local/share",
    "usr/share/spdx",
    "usr/share/zoneinfo/Etc",
    "var",
)
"""Directories of the nodes' file system. Their parents are created too."""


def install(progress: Progress) -> None:
    """
    Builds the programs and the nodes' file system, unless they are up to date.

    Raises:
        InstallError: a build failed.
    """
    # It changes with the lab's own sources, and takes a moment.
    box = Tool(
        name="lab-box", executables=[Executable(package="./node/box", file=_REAL / "lab-box")]
    )
    build(box, box.executables, paths.LOG / "lab-box.log", progress)
    programs = _programs()
    files = [
        paths.ROOT / "lab" / "tools" / f"{name}.py"
        for name in ("changed_modules", NAME.replace("-", "_"))
    ]
    input_hash = stamps.digest(
        [
            *recipe(programs, programs.executables),
            stamps.source_digest(_SOURCE),
            *(file.read_bytes() for file in files),
        ]
    )
    if stamps.is_current(NAME, input_hash, [_REAL / "root", _REAL / "chart"]):
        return
    with progress.step("sources of Talos, programs of Debian"):
        changed_modules.prepare()
        work = _REAL / "debian"
        debian.unpack(["libseccomp-dev"], _REAL / "libseccomp", work)
        debian.unpack(_AGENT_TOOLS, _REAL / "tools", work)
    with progress.step("building Talos, containerd, etcd, CoreDNS, the kubelet and Cilium"):
        for tool in (_runc(), _coredns(), programs):
            build(tool, tool.executables, paths.LOG / f"{tool.name}.log", progress)
    with progress.step("file system of the nodes"):
        _lay_out_root()
        _lay_out_cilium()
    stamps.record(NAME, input_hash)


def check_machine() -> None:
    """Raises InstallError if this machine cannot run real nodes."""
    if requirements := missing():
        raise InstallError(
            f"real nodes need {' and '.join(requirements)}; on this machine, use emulated nodes "
            "(`make test-all`, or `make up` without LAB_NODES)"
        )


def missing() -> list[str]:
    """The requirements of real nodes that this machine does not meet."""
    needed = {
        "root": os.geteuid() == 0,
        "gcc": shutil.which("gcc") is not None,
        "apt-get": shutil.which("apt-get") is not None,
        # Talos builds its /etc from detached mounts. An older kernel leaves it waiting for ever.
        "Linux 6.15 or newer": _linux_version() >= (6, 15),
        "the host's cgroups in /sys/fs/cgroup": has_cgroups(Path("/sys/fs/cgroup")),
    }
    return [name for name, is_met in needed.items() if not is_met]


def _linux_version() -> tuple[int, ...]:
    system = os.uname()
    numbers = re.findall(r"\d+", system.release)[:2] if system.sysname == "Linux" else ()
    return tuple(map(int, numbers))


def has_cgroups(root: Path) -> bool:
    """Whether nodes can get cgroups with the memory controller below this mount point."""
    controllers = root / "cgroup.controllers"
    if not controllers.exists():
        return (root / "memory").exists()
    # In a container, the top of version 2 is an ordinary cgroup, which has a type. It cannot pass
    # controllers on while it has processes.
    is_occupied = (root / "cgroup.type").exists() and (root / "cgroup.procs").read_text().strip()
    return "memory" in controllers.read_text().split() and not is_occupied


def _programs() -> Tool:
    kubernetes = pinned("k8s.io/kubernetes")
    cilium = pinned("github.com/cilium/cilium", _SOURCE)
    etcd = pinned("go.etcd.io/etcd/server/v3", _SOURCE)
    agent = _IMAGES / "cilium" / cilium / "usr" / "bin"
    files = {
        "github.com/siderolabs/talos/internal/app/machined": _BIN / "machined",
        "github.com/containerd/containerd/v2/cmd/containerd": _BIN / "containerd",
        "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2": _BIN
        / "containerd-shim-runc-v2",
        "github.com/containernetworking/plugins/plugins/main/loopback": _BIN / "loopback",
        "k8s.io/kubernetes/cmd/kubelet": paths.KUBERNETES / kubernetes / "kubelet",
        "go.etcd.io/etcd/server/v3": _IMAGES / "etcd" / etcd / "usr/local/bin/etcd",
        "github.com/cilium/cilium/daemon": agent / "cilium-agent",
        "github.com/cilium/cilium/cilium-dbg": agent / "cilium-dbg",
        "github.com/cilium/cilium/cilium-health": agent / "cilium-health",
        "github.com/cilium/cilium/cilium-health/responder": agent / "cilium-health-responder",
        "github.com/cilium/cilium/tools/sysctlfix": agent / "cilium-sysctlfix",
        "github.com/cilium/cilium/plugins/cilium-cni": agent.parent.parent
        / "opt/cni/bin/cilium-cni",
        "github.com/cilium/cilium/operator": _IMAGES
        / "operator-generic"
        / cilium
        / "usr/bin/cilium-operator-generic",
    }
    return Tool(
        name=NAME,
        module=_SOURCE,
        executables=[Executable(package=package, file=file) for package, file in files.items()],
        tags="osusergo,ipam_provider_operator",
        variables={
            "github.com/cilium/cilium/pkg/version.ciliumVersion": f"{cilium.removeprefix('v')} 0000000 1970-01-01T00:00:00+00:00 go version go1.27 linux",
            **kubernetes_variables(kubernetes),
        },
    )


def _coredns() -> Tool:
    """CoreDNS has its own module, because Talos uses a fork that is only a library."""
    module = _SOURCE / "coredns"
    version = pinned("github.com/coredns/coredns", module)
    file = _IMAGES / "coredns" / version / "coredns"
    return Tool(name="coredns", module=module, executables=[Executable(package=".", file=file)])


def _runc() -> Tool:
    """The only program that needs cgo."""
    library = _REAL / "libseccomp" / "usr"
    (folder,) = (library / "lib").glob("*-linux-gnu") or [library / "lib"]
    return Tool(
        name="runc",
        module=changed_modules.copy_of("runc"),
        executables=[Executable(package=".", file=_BIN / "runc")],
        tags="seccomp,netgo,osusergo",
        variables={"main.version": changed_modules.RUNC.removeprefix("v")},
        environment={
            "CGO_ENABLED": "1",
            # Skip pkg-config, which would only print the two flags below.
            "PKG_CONFIG": "true",
            "CGO_CFLAGS": f"-O2 -I{library / 'include'}",
            "CGO_LDFLAGS": f"-static -L{folder} -lseccomp",
        },
    )


def _lay_out_root() -> None:
    """Creates the root file system of Talos, without the parts that a container never uses."""
    talos = changed_modules.copy_of("talos")
    root = _REAL / "root"
    shutil.rmtree(root, ignore_errors=True)
    for folder in _FOLDERS:
        (root / folder).mkdir(parents=True, exist_ok=True)
    for link, target in {
        **{
            "bin": "usr/bin",
            "sbin": "usr/bin",
            "usr/sbin": "bin",
            "lib": "usr/lib",
            "lib64": "usr/lib",
        },
        **dict.fromkeys(
            (
                f"usr/bin/{name}"
                for name in ("poweroff", "shutdown", "reboot", "dashboard", "sandboxd")
            ),
            "init",
        ),
        "etc/localtime": "/usr/share/zoneinfo/Etc/UTC",
        "etc/ssl/certs/ca-certificates": "ca-certificates.crt",
    }.items():
        (root / link).symlink_to(target)
    shutil.copy(_BIN / "machined", root / "usr/bin/init")
    for name in ("containerd", "containerd-shim-runc-v2", "runc"):
        shutil.copy(_BIN / name, root / "usr/bin")
    shutil.copy(_BIN / "loopback", root / "opt/cni/bin")
    for name, destination in {
        "zoneinfo/Etc/UTC": "usr/share/zoneinfo/Etc/UTC",
        "nfsmount.conf": "etc/nfsmount.conf",
        "containerd.toml": "etc/containerd/config.toml",
        "cri-containerd.toml": "etc/cri/containerd.toml",
        "cri-plugin.part": "etc/cri/conf.d/00-base.part",
        "lvm.conf": "etc/lvm/lvm.conf",
    }.items():
        shutil.copyfile(talos / "hack" / name, root / destination)
    machinery = source("github.com/siderolabs/talos/pkg/machinery", _SOURCE)
    shutil.copyfile(machinery / "version" / "os-release", root / "etc/os-release")
    for name in (
        "extensions.yaml",
        "selinux/targeted/contexts/files/file_contexts",
        "resolv.conf",
        "hostname",
        "hosts",
        "machine-id",
    ):
        (root / "etc" / name).touch()
    (root / "usr/etc/in-container").write_text("true\n")


def _lay_out_cilium() -> None:
    """The agent's files beside its programs, and the official chart."""
    module = source("github.com/cilium/cilium", _SOURCE)
    agent = _IMAGES / "cilium" / pinned("github.com/cilium/cilium", _SOURCE)
    for folder in ("cni", "home/cilium", "var/lib/cilium"):
        (agent / folder).mkdir(parents=True, exist_ok=True)
    changed_modules.copy(module / "bpf", agent / "var/lib/cilium/bpf")
    for file in (
        "images/cilium/init-container.sh",
        "plugins/cilium-cni/install-plugin.sh",
        "plugins/cilium-cni/cni-uninstall.sh",
    ):
        shutil.copyfile(module / file, agent / Path(file).name)
        (agent / Path(file).name).chmod(0o755)
    shutil.copy(_BIN / "loopback", agent / "cni")
    tools = _REAL / "tools"
    for link, target in {
        "usr/local/bin/clang": "/usr/bin/clang-19",
        "usr/bin/sh": "bash",
        "usr/bin/nsenter": "busybox",
        **{
            f"usr/sbin/{v}tables{end}": "xtables-nft-multi"
            for v in ("ip", "ip6")
            for end in ("", "-save", "-restore")
        },
    }.items():
        (tools / link).parent.mkdir(parents=True, exist_ok=True)
        (tools / link).unlink(missing_ok=True)
        (tools / link).symlink_to(target)
    for destination, line in {
        "etc/passwd": "root:x:0:0:root:/root:/bin/bash\n",
        "etc/group": "root:x:0:\n",
    }.items():
        (tools / destination).write_text(line)
    chart = _REAL / "chart"
    changed_modules.copy(module / "install" / "kubernetes" / "cilium", chart)
    # The lab's images have different digests than the upstream ones.
    values = chart / "values.yaml"
    values.write_text(values.read_text().replace("useDigest: true", "useDigest: false"))
    # Cilium attaches its programs to cgroups version 2, which nodes have there on every host.
    for template in (chart / "templates").rglob("*.yaml"):
        text = re.sub(
            r"\{\{ \.Values\.cgroup\.hostRoot ?(\| quote )?\}\}",
            "/run/cilium/cgroupv2",
            template.read_text(),
        )
        template.write_text(
            text.replace('(contains "/run/cilium/cgroupv2" .Values.cgroup.hostRoot)', "true")
        )
