"""A lab instance: its state directory, its daemons, and the environment that points tools at it."""

import hashlib
import os
import secrets
import shlex
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab import orphans, paths, provider_plugins, settings
from lab.daemon import Daemon
from lab.errors import LabError
from lab.program import project_name

REAL_STACK_VARIABLES = ("PULUMI_CONFIG_PASSPHRASE", "PULUMI_ACCESS_TOKEN", "PULUMI_STACK")
"""Variables that would point the lab's commands at the user's real stacks."""

RESCUE_PORT = "10022"
"""SSH port of the emulated rescue systems. The real port, 22, needs root."""

_LOOPBACK = "127.0.0.0/8,localhost,::1"
_PRIVATE = ".internal,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16"
"""The domains and CIDRs that nodes reach over their private networks."""

_NO_VPN = f"{_LOOPBACK},127.0.0.1"
"""NO_PROXY with the VPN enabled. The single IP address is for clients that do not support CIDRs."""


class Lab:
    """
    One lab instance. Several can run at once, each with its own directory.

    Args:
        state_dir: the directory for all its state. Default: LAB_STATE, or else `.lab/state`.

    Raises:
        LabError: the state cannot be read, or no loopback CIDR is free.
    """

    def __init__(self, state_dir: str | Path | None = None) -> None:
        default = paths.default_state()
        self.state_dir = Path(state_dir).resolve() if state_dir else default
        self.settings = settings.load(
            self.state_dir / "lab.json", spread=self.state_dir != paths.LAB / "state"
        )

    @property
    def endpoint(self) -> str:
        """Base URL of the Hetzner Cloud API, for hcloud:endpoint."""
        return self.settings.endpoint

    @property
    def token(self) -> str:
        """Token of the Hetzner Cloud API."""
        return self.settings.token

    @property
    def other_token(self) -> str:
        """Token of a second Hetzner project, which is isolated from the first."""
        return hashlib.sha256(self.token.encode()).hexdigest()

    @property
    def stack(self) -> str:
        """
        Name of the stack that `make up` runs.

        Instances share the checkout, which holds the stack's settings, so each instance except the
        default one uses a unique name.
        """
        if self.state_dir == paths.LAB / "state" or self.has_stack(paths.STACK):
            return paths.STACK
        return f"{paths.STACK}-{self.token[:6]}"

    def has_stack(self, name: str) -> bool:
        """Returns whether the instance's backend has this stack of the Oxide program."""
        return self.state_of(paths.ROOT, name).exists()

    def state_of(self, project: Path, stack: str) -> Path:
        """
        File in which the instance's backend keeps a stack. Projects may have stacks of the same
        name.
        """
        stacks = self.state_dir / "pulumi" / ".pulumi" / "stacks"
        return stacks / project_name(project) / f"{stack}.json"

    @property
    def home(self) -> Path:
        """PULUMI_HOME of the instance."""
        return self.state_dir / "pulumi-home"

    @property
    def kubeconfig(self) -> Path:
        """Path of the cluster's kubeconfig."""
        return self.state_dir / "kubeconfig"

    @property
    def talosconfig(self) -> Path:
        """Path of the cluster's talosconfig."""
        return self.state_dir / "talosconfig"

    @property
    def kubernetes(self) -> Path:
        """
        The directory of Kubernetes versions: the instance's if it exists, or else the shared one.
        """
        own = self.state_dir / "kubernetes"
        return own if own.exists() else paths.KUBERNETES

    @property
    def has_real_nodes(self) -> bool:
        """Whether its servers run the real Talos."""
        return self._real_nodes.exists()

    def use_real_nodes(self) -> None:
        """
        Switches to real Talos nodes until `make down`. They must already be installed.

        Raises:
            LabError: the lab has emulated nodes.
        """
        if self.has_real_nodes:
            return
        if any((self.state_dir / "nodes" / "machines").glob("*")):
            raise LabError(
                "this lab has emulated nodes: run `make down` before you switch to real nodes"
            )
        self.stop()
        self.state_dir.mkdir(parents=True, exist_ok=True)
        self._real_nodes.touch()

    def use_emulated_nodes(self) -> None:
        """Switches back to emulated nodes for new servers."""
        self._real_nodes.unlink(missing_ok=True)

    @property
    def vpn_file(self) -> Path:
        """A file that exists while the VPN is enabled. It may contain the ID of one network."""
        return self.state_dir / "vpn"

    @property
    def vpn_url(self) -> str | None:
        """The proxy URL for the lab's commands, or None while the VPN is disabled."""
        if not self.vpn_file.exists():
            return None
        network = self.vpn_file.read_text().strip()
        return f"http://{f'{network}@' if network else ''}{self.settings.vpn}"

    @property
    def daemons(self) -> list[Daemon]:
        """The daemons in start order."""
        s = self.settings
        log = self.state_dir / "log"
        nodes_url = f"http://127.0.0.1:{s.node_port}"
        nodes = Daemon(
            name="lab-node",
            command=[
                str(paths.BIN / "lab-node"),
                *("--state-dir", str(self.state_dir / "nodes")),
                *("--listen", f"127.0.0.1:{s.node_port}"),
                *("--claim", s.claim),
                *("--internal-prefix", s.internal_prefix),
                *("--bin-dir", str(paths.BIN)),
                *("--kubernetes-dir", str(self.kubernetes)),
                *("--boot-seconds", os.environ.get("LAB_BOOT_SECONDS", "1")),
                *("--pod-seconds", os.environ.get("LAB_POD_SECONDS", "0")),
                *("--check-seconds", os.environ.get("LAB_CHECK_SECONDS", "1")),
                *("--vpn", s.vpn),
                *(("--talos", str(paths.REAL_NODES)) if self.has_real_nodes else ()),
            ],
            health=f"{nodes_url}/_lab/health",
            directory=log,
            env={"LAB_HETZNER": self.endpoint, **_no_proxy_with(_LOOPBACK, _PRIVATE)},
        )
        hetzner = Daemon(
            name="hetzner",
            command=[
                *(str(paths.PYTHON), "-m", "lab.hetzner"),
                *("--state-file", str(self.state_dir / "hetzner.json")),
                *("--listen", f"127.0.0.1:{s.api_port}"),
                *("--nodes", nodes_url),
                *("--public-prefix", s.public_prefix),
                *("--rescue-port", RESCUE_PORT),
                *("--action-seconds", os.environ.get("LAB_ACTION_SECONDS", "0.2")),
                *("--token", s.token),
                *("--other-token", self.other_token),
            ],
            health=f"http://127.0.0.1:{s.api_port}/_lab/health",
            directory=log,
            cwd=paths.ROOT,
        )
        return [nodes, hetzner]

    def prepare(self) -> None:
        """
        Creates the directories, passphrase and plugin links that the environment refers to.

        Raises:
            LabError: a plugin is missing.
        """
        for folder in ("pulumi", "pulumi-home", "helm", "kube-cache", "talos"):
            (self.state_dir / folder).mkdir(parents=True, exist_ok=True)
        # The emulated disks hold machine secrets.
        self.state_dir.chmod(0o700)
        if not self._passphrase.exists():
            write_private(self._passphrase, secrets.token_urlsafe(32))
        provider_plugins.place(self.home)

    def start(self) -> None:
        """
        Starts the daemons that are not running and waits until they respond.

        Raises:
            LabError: a daemon could not be started. The message has the last lines of its log.
        """
        self.prepare()
        for daemon in self.daemons:
            daemon.start()

    def stop(self) -> list[str]:
        """Stops the daemons and orphaned plugins, keeps all state, and returns their names."""
        stopped_orphans = orphans.end(self.home)
        return [
            *stopped_orphans,
            *(daemon.name for daemon in reversed(self.daemons) if daemon.stop()),
        ]

    def running(self) -> bool:
        """Returns whether all daemons are running."""
        return all(daemon.running() for daemon in self.daemons)

    def kill_orphans(self) -> list[str]:
        """Stops plugins and talosctl processes whose engine has exited, and returns their names."""
        return orphans.end(self.home)

    def variables(self) -> dict[str, str]:
        """The variables with which pulumi, kubectl, talosctl and helm act on this lab only."""
        variables = {
            "PATH": _path_with(paths.BIN),
            "PULUMI_HOME": str(self.home),
            # Skip the .attrs files: a kill between writing a state and its .attrs file would make
            # the state unreadable.
            "PULUMI_BACKEND_URL": f"file://{self.state_dir / 'pulumi'}?metadata=skip",
            "PULUMI_CONFIG_PASSPHRASE_FILE": str(self._passphrase),
            "PULUMI_SKIP_UPDATE_CHECK": "true",
            "HCLOUD_ENDPOINT": self.endpoint,
            "HCLOUD_TOKEN": self.token,
            "LAB_OTHER_TOKEN": self.other_token,
            "OXIDE_RESCUE_PORT": RESCUE_PORT,
            "KUBECONFIG": str(self.kubeconfig),
            "KUBECACHEDIR": str(self.state_dir / "kube-cache"),
            "TALOSCONFIG": str(self.talosconfig),
            "TALOS_HOME": str(self.state_dir / "talos"),
            "HELM_CACHE_HOME": str(self.state_dir / "helm" / "cache"),
            "HELM_CONFIG_HOME": str(self.state_dir / "helm" / "config"),
            "HELM_DATA_HOME": str(self.state_dir / "helm" / "data"),
            "LAB_STATE": str(self.state_dir),
        }
        if os.environ.get("LAB_PLUGINS") != provider_plugins.DOWNLOAD:
            variables["PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION"] = "true"
        if vpn := self.vpn_url:
            # Replace the user's NO_PROXY, so that private IP addresses always use this proxy.
            variables |= dict.fromkeys(("HTTPS_PROXY", "https_proxy"), vpn)
            return variables | dict.fromkeys(("NO_PROXY", "no_proxy"), _NO_VPN)
        return variables | _no_proxy_with(_LOOPBACK)

    def env(self) -> dict[str, str]:
        """The whole environment for a child that acts on this lab."""
        kept = {
            name: value for name, value in os.environ.items() if name not in REAL_STACK_VARIABLES
        }
        return {**kept, **self.variables()}

    def pulumi(
        self,
        *arguments: str,
        cwd: str | Path | None = None,
        check: bool = True,
        extra_env: Mapping[str, str] | None = None,
        **options: Any,
    ) -> subprocess.CompletedProcess[str]:
        """
        Runs the Pulumi CLI on this lab and captures its output.

        Args:
            arguments: the command line after `pulumi`.
            cwd: the project directory. Default: the checkout.
            check: whether to raise an error if the command fails.
            extra_env: variables to add to `env()`.
            options: further arguments of subprocess.run.

        Raises:
            LabError: the command failed. The message has its last lines of output.
        """
        self.prepare()
        result = subprocess.run(
            ["pulumi", "--non-interactive", *arguments],
            cwd=cwd or paths.ROOT,
            env={**self.env(), **(extra_env or {})},
            check=False,
            **{"capture_output": True, "text": True, "stdin": subprocess.DEVNULL, **options},
        )
        if check and result.returncode != 0:
            lines = f"{result.stdout or ''}\n{result.stderr or ''}".strip().splitlines()
            tail = "\n".join(f"  {line}" for line in lines[-15:])
            raise LabError(f"pulumi {' '.join(arguments[:2])} failed:\n{tail}")
        return result

    @property
    def _real_nodes(self) -> Path:
        return self.state_dir / "real-nodes"

    @property
    def _passphrase(self) -> Path:
        return self.state_dir / "passphrase"


@contextmanager
def running(state_dir: Path, *, real_nodes: bool = False) -> Iterator[Lab]:
    """
    Runs a separate lab, and stops it on exit, after a failed start, or if this process is killed.
    """
    lab = Lab(state_dir)
    if real_nodes:
        lab.use_real_nodes()
    # The pipe closes however this process exits, and the guard then stops the lab.
    guard = subprocess.Popen(
        ["sh", "-c", f"read _; exec {shlex.quote(str(paths.PYTHON))} -m lab stop"],
        cwd=paths.ROOT,
        env={**os.environ, "LAB_STATE": str(lab.state_dir)},
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        lab.start()
        yield lab
    finally:
        lab.stop()
        guard.kill()
        guard.communicate()


def write_private(file: Path, text: str) -> None:
    """Writes a file that only its owner can read."""
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    os.fchmod(descriptor, 0o600)
    with os.fdopen(descriptor, "w") as output:
        output.write(text)


def _no_proxy_with(*ranges: str) -> dict[str, str]:
    """Returns the user's NO_PROXY variables with these CIDRs added."""
    variables = {}
    for name in ("NO_PROXY", "no_proxy"):
        before = os.environ.get(name, "")
        missing = [cidr for cidr in ranges if cidr not in before]
        variables[name] = ",".join(filter(None, [before, *missing]))
    return variables


def _path_with(first: Path) -> str:
    others = os.environ.get("PATH", os.defpath).split(os.pathsep)
    return os.pathsep.join([str(first), *(folder for folder in others if folder != str(first))])
