"""Drives the cluster."""

import json
import os
import secrets
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path
from textwrap import indent
from typing import Any

from lab.program import copy_program

from .settings import NAME
from .stopping import ignore_interrupts

YES = ("--yes", "--skip-preview")


class Cluster:
    """
    Drives the cluster through the command line. Its state is deleted with the project directory.
    """

    def __init__(self, project: Path) -> None:
        copy_program(project)
        self._project = project
        self._env = {
            **os.environ,
            "PULUMI_BACKEND_URL": f"file://{project}",
            "PULUMI_CONFIG_PASSPHRASE": secrets.token_urlsafe(),
            "PULUMI_STACK": NAME,
            "KUBECONFIG": str(project / "kubeconfig"),
            "TALOSCONFIG": str(project / "talosconfig"),
        }

    def run(self, *command: str) -> str:
        """Run a command and return its output. Raise RuntimeError with the output if it fails."""
        with subprocess.Popen(
            command,
            cwd=self._project,
            env=self._env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            # Keep the terminal's Ctrl-C away from Pulumi: it gets one signal below, and a second
            # would abort it.
            start_new_session=True,
        ) as child:
            try:
                said, _ = child.communicate()
            except KeyboardInterrupt:
                ignore_interrupts()
                os.killpg(child.pid, signal.SIGINT)
                # Wait until Pulumi has saved its pending resources, or the destroy would miss them.
                child.communicate()
                raise
        if child.returncode:
            raise RuntimeError(f"{' '.join(command)}:\n{said}")
        return said

    def up(self, settings: Mapping[str, str], nodes: int, *shown: str) -> None:
        """
        Apply settings, then check the Ready nodes, the text of `kubectl get nodes`, and `diagnose`.
        """
        plain = (f"--plaintext={path}={value}" for path, value in settings.items())
        self.run("pulumi", "config", "set-all", "--path", *plain)
        self.run("pulumi", "up", "--refresh", *YES)
        self.run("sh", "-c", "pulumi stack output kubeconfig --show-secrets > kubeconfig")
        table = self.run("kubectl", "get", "nodes", "--no-headers", "-o=wide", "--show-labels")
        wanted = (" Ready ", *shown)
        fit = [row for row in table.splitlines() if all(text in row for text in wanted)]
        if len(fit) != nodes:
            raise RuntimeError(f"{len(fit)} nodes show {', '.join(wanted)}, not {nodes}:\n{table}")
        self.run("bin/oxide", "diagnose")

    def verify(self) -> dict[str, Any]:
        """Return the report of `oxide verify --billed`, also if checks have failed."""
        skip = [f"--skip={names}"] if (names := os.environ.get("ACCEPTANCE_SKIP")) else []
        file = self._project / "verify.json"
        try:
            self.run(
                "sh", "-c", f'exec bin/oxide verify --billed --json "$@" >{file.name}', "-", *skip
            )
        except RuntimeError:
            if not file.read_text():
                raise
        return dict(json.loads(file.read_text()))

    def print_routes(self) -> None:
        """Print each node's routes, which come from Hetzner's DHCP."""
        self.run("sh", "-c", "pulumi stack output talosconfig --show-secrets > talosconfig")
        for node in json.loads(self.run("kubectl", "get", "nodes", "-o=json"))["items"]:
            addresses = {one["type"]: one["address"] for one in node["status"]["addresses"]}
            try:
                routes = self.run("talosctl", "--nodes", addresses["InternalIP"], "get", "routes")
            except RuntimeError as error:
                routes = f"unknown ({_last_line(error)})"
            print(f"  routes of {node['metadata']['name']}:")
            print(indent(routes.rstrip(), "    "), flush=True)


def _last_line(error: Exception) -> str:
    return str(error).strip().splitlines()[-1].strip()
