"""The tools to install, their order, and the versions that are accepted from PATH."""

import os
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from lab import paths, provider_plugins
from lab.errors import LabError
from lab.tools import releases, stamps
from lab.tools.releases import Release
from oxide_components.common.facts.tools import PULUMI_VERSION

Version = tuple[int, int, int]

_LAB = paths.ROOT / "lab"
_REPLACED = _LAB / "replaced"
_PLUGINS = _LAB / "plugins"
_TALOS_PLUGIN = _PLUGINS / "talos"
"""A Go module of its own, because it has an older Talos library than the rest of the lab."""
_OLDER_PULUMI = _LAB / "tools" / "older-pulumi"
_ETCD = _LAB / "tools" / "etcd"
_NEWER = _LAB / "tools" / "newer-kubernetes"

_CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")

_OLDER_KUBERNETES = "v1.35.4"
"""
If the download fails, the default's source is built with this number, which selects the control
plane's APIs and feature gates.
"""

_TALOS_BACKUP = "v0.1.0"
"""The version that Oxide's clusters run."""


@dataclass(frozen=True, kw_only=True)
class Executable:
    """One file to install."""

    package: str
    """The Go package that it is built from."""
    file: Path
    """The installation path."""
    version: str = ""
    """Pinned version with its v; empty for the project's own programs."""
    version_arguments: tuple[str, ...] = ()
    """The arguments that print its version."""
    is_compatible: Callable[[Version], bool] = lambda _: False
    """Returns whether a version found on PATH is compatible."""
    companions: tuple[str, ...] = ()
    """Programs that it needs in the same directory."""
    release: Release | None = None
    """The published release that contains it and its companion programs, if any."""

    @property
    def names(self) -> tuple[str, ...]:
        """File names of the program and its companion programs."""
        return (self.file.name, *self.companions)

    def link_to(self, program: Path) -> None:
        """Installs symlinks to an existing program and its companion programs."""
        self.file.parent.mkdir(parents=True, exist_ok=True)
        for name in self.names:
            link = self.file.with_name(name)
            link.unlink(missing_ok=True)
            link.symlink_to(program if name == self.file.name else program.with_name(name))


@dataclass(frozen=True, kw_only=True)
class Tool:
    """The executables of one `go build`."""

    name: str
    """Name in progress lines, of the log file and of the stamp."""
    module: Path = _LAB
    """Directory of go.mod."""
    executables: list[Executable]
    sources: tuple[Path, ...] = ()
    """Directories of the project's own code in it."""
    variables: dict[str, str] = field(default_factory=dict)
    """Linker variables that carry versions."""
    tags: str = ""
    """Comma-separated build tags."""
    environment: dict[str, str] = field(default_factory=dict)
    """Additional environment variables for the compiler."""
    on_demand: bool = False
    """Whether it is installed when it is first used."""
    rare: bool = False
    """Whether even `install --all` skips it."""


def parse_version(text: str) -> Version | None:
    """Returns the first x.y.z in a tool's output; None for a pre-release or no version."""
    match = re.search(r"v?(\d+)\.(\d+)\.(\d+)([-.\w]*)", text)
    if match is None or match[4]:
        return None
    return int(match[1]), int(match[2]), int(match[3])


def pinned(module: str, directory: Path = _LAB) -> str:
    """Reads the version of `module` from the go.mod in `directory`."""
    text = (directory / "go.mod").read_text()
    match = re.search(rf"^(?:require)?\s*{re.escape(module)} (v\S+)", text, re.MULTILINE)
    if match is None:
        raise LookupError(f"{directory}/go.mod does not require {module}")
    return match[1]


def catalog() -> list[Tool]:
    """Returns everything to install, in the order of installation."""
    return [*upstream_tools(), own_programs(), kubernetes_plugin(), talos_plugin()]


def upstream_tools() -> list[Tool]:
    """Returns the upstream tools."""
    kubernetes = pinned("k8s.io/kubernetes")
    newer = pinned("k8s.io/kubernetes", _NEWER)
    pulumi = f"v{PULUMI_VERSION}"
    yaml_host = pinned("github.com/pulumi/pulumi-yaml", _OLDER_PULUMI)
    return [
        Tool(
            name="tools",
            executables=[
                _pulumi(pulumi),
                *_components(kubernetes, _CONTROL_PLANE),
                _kubectl(kubernetes),
                _kwok(),
                _talosctl(),
            ],
            sources=(_REPLACED,),
            variables={
                "github.com/pulumi/pulumi/sdk/v3/go/common/version.Version": pulumi,
                **kubernetes_variables(kubernetes),
            },
            # Omits 140 packages that only Google Cloud Storage's gRPC client needs.
            tags="disable_grpc_modules",
        ),
        Tool(
            name="etcd",
            module=_ETCD,
            executables=[
                _etcd("etcd", "go.etcd.io/etcd/server/v3", "--version"),
                _etcd("etcdutl", "go.etcd.io/etcd/etcdutl/v3", "version"),
            ],
        ),
        Tool(
            name="helm",
            executables=[_helm()],
            variables={"helm.sh/helm/v3/internal/version.version": pinned("helm.sh/helm/v3")},
            on_demand=True,
        ),
        Tool(
            name="pulumi-language-yaml",
            module=_OLDER_PULUMI,
            executables=[
                Executable(
                    package="github.com/pulumi/pulumi-yaml/cmd/pulumi-language-yaml",
                    file=paths.BIN / "pulumi-language-yaml",
                    version=yaml_host,
                    release=releases.pulumi_yaml(yaml_host),
                )
            ],
            on_demand=True,
        ),
        Tool(
            name="talos-backup",
            executables=[
                Executable(
                    # If the download fails, a stand-in is built. The real program is not available
                    # as a Go module.
                    package="./talos-backup",
                    file=paths.BIN / "talos-backup",
                    version=_TALOS_BACKUP,
                    release=releases.talos_backup(_TALOS_BACKUP),
                )
            ],
            sources=(_LAB / "talos-backup",),
            on_demand=True,
        ),
        _kubernetes("kubernetes", _OLDER_KUBERNETES, _LAB, _CONTROL_PLANE),
        # Only real nodes need it, and only in `make soak`.
        _kubernetes("kubelet", _OLDER_KUBERNETES, _LAB / "real", ("kubelet",), rare=True),
        # One minor beyond what Oxide is tested with, for `make soak`.
        _kubernetes("kubernetes", newer, _NEWER, _CONTROL_PLANE, rare=True),
    ]


def _kubernetes(
    name: str, version: str, module: Path, programs: tuple[str, ...], *, rare: bool = False
) -> Tool:
    """Returns programs of a different Kubernetes minor version."""
    return Tool(
        name=f"{name}-{version}",
        module=module,
        executables=_components(version, programs),
        variables=kubernetes_variables(version),
        on_demand=True,
        rare=rare,
    )


def own_programs() -> Tool:
    """Returns lab-node and the provider plugin for Hetzner."""
    return Tool(
        name="lab-programs",
        executables=[
            Executable(
                package="./node",
                file=paths.BIN / "lab-node",
                release=releases.lab_node(node_source()),
            ),
            *_plugins("./plugins/cmd", "hcloud"),
        ],
        sources=(_LAB / "node", _PLUGINS / "cmd", _PLUGINS / "internal", _REPLACED),
    )


def kubernetes_plugin() -> Tool:
    """Returns the provider plugin for Kubernetes."""
    return Tool(
        name="kubernetes-plugin",
        module=_OLDER_PULUMI,
        executables=_plugins(".", "kubernetes"),
        sources=(_OLDER_PULUMI, _REPLACED),
    )


def talos_plugin() -> Tool:
    """Returns the provider plugin for Talos."""
    return Tool(
        name="talos-plugin",
        module=_TALOS_PLUGIN,
        executables=_plugins(".", "talos"),
        sources=(_TALOS_PLUGIN, _PLUGINS / "internal"),
    )


def language_host() -> Tool:
    """
    Returns the Python language host for a Pulumi built from source. Releases include their own.
    """
    return Tool(
        name="pulumi-language-python",
        executables=[
            Executable(package="./language-host", file=paths.BIN / "pulumi-language-python")
        ],
        sources=(_LAB / "language-host",),
    )


def node_source() -> str:
    """Returns a hash of lab-node's sources."""
    return stamps.digest([stamps.source_digest(_LAB / "node"), (_LAB / "go.mod").read_bytes()])


def _plugins(directory: str, *names: str) -> list[Executable]:
    """Returns provider plugins, in the versions of the virtualenv's SDKs."""
    required: dict[str, provider_plugins.Plugin] = {}
    # The lab's stand-in plugins work with every SDK version.
    if os.environ.get("LAB_TOOLS") != "build":
        with suppress(LabError):
            required = {plugin.name: plugin for plugin in provider_plugins.wanted()}
    return [_plugin(directory, name, required.get(name)) for name in names]


def _plugin(directory: str, name: str, required: provider_plugins.Plugin | None) -> Executable:
    file = f"pulumi-resource-{name}"
    return Executable(
        package=f"{directory}/{file}",
        file=paths.PLUGINS / file,
        version=required.version if required else "",
        release=releases.plugin(name, required.version, required.server) if required else None,
    )


def _pulumi(version: str) -> Executable:
    oldest = parse_version(version) or (0, 0, 0)
    return Executable(
        package="github.com/pulumi/pulumi/pkg/v3/cmd/pulumi",
        file=paths.BIN / "pulumi",
        version=version,
        version_arguments=("version",),
        is_compatible=lambda installed: oldest <= installed < (4, 0, 0),
        companions=(
            "pulumi-language-python",
            "pulumi-language-python-exec",
        ),
        release=releases.pulumi(version),
    )


def _components(version: str, names: tuple[str, ...]) -> list[Executable]:
    return [
        Executable(
            package=f"k8s.io/kubernetes/cmd/{component}",
            file=paths.KUBERNETES / version / component,
            version=version,
            version_arguments=("--version",),
            is_compatible=lambda installed: installed == parse_version(version),
            release=releases.kubernetes(version, component),
        )
        for component in names
    ]


def kubernetes_variables(version: str) -> dict[str, str]:
    """Returns the linker variables that set the version. Clients cannot parse it without them."""
    major, minor, _ = version.removeprefix("v").split(".")
    return {
        f"{package}.{name}": value
        for package in ("k8s.io/component-base/version", "k8s.io/client-go/pkg/version")
        for name, value in {
            "gitVersion": version,
            "gitMajor": major,
            "gitMinor": minor,
            "gitTreeState": "clean",
        }.items()
    }


def _kubectl(version: str) -> Executable:
    major, minor, _ = parse_version(version) or (0, 0, 0)
    return Executable(
        package="k8s.io/kubernetes/cmd/kubectl",
        file=paths.BIN / "kubectl",
        version=version,
        version_arguments=("version", "--client"),
        is_compatible=lambda installed: installed[0] == major and abs(installed[1] - minor) <= 1,
        release=releases.kubernetes(version, "kubectl"),
    )


def _etcd(name: str, module: str, version_argument: str) -> Executable:
    version = pinned(module, _ETCD)
    return Executable(
        package=module,
        file=paths.BIN / name,
        version=version,
        version_arguments=(version_argument,),
        is_compatible=lambda installed: installed[:2] == (3, 6),
        release=releases.etcd(version),
    )


def _kwok() -> Executable:
    version = pinned("sigs.k8s.io/kwok")
    return Executable(
        package="sigs.k8s.io/kwok/cmd/kwok",
        file=paths.BIN / "kwok",
        version=version,
        version_arguments=("--version",),
        is_compatible=lambda installed: installed[:2] in ((0, 7), (0, 8)),
        release=releases.kwok(version),
    )


def _talosctl() -> Executable:
    version = pinned("github.com/siderolabs/talos")
    return Executable(
        package="github.com/siderolabs/talos/cmd/talosctl",
        file=paths.BIN / "talosctl",
        version=version,
        version_arguments=("version", "--client", "--short"),
        is_compatible=lambda installed: installed[:2] == (1, 15),
        release=releases.talosctl(version),
    )


def _helm() -> Executable:
    version = pinned("helm.sh/helm/v3")
    return Executable(
        package="helm.sh/helm/v3/cmd/helm",
        file=paths.BIN / "helm",
        version=version,
        version_arguments=("version", "--short"),
        is_compatible=lambda installed: (3, 17, 0) <= installed < (4, 0, 0),
        release=releases.helm(version),
    )
