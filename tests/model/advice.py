"""Extracts the commands that Oxide's errors and warnings advise, and runs them on the model."""

import json
import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from .flaws import BAD, talos_version
from .node_invariants import is_broken_by_flaw
from .objects import Server

if TYPE_CHECKING:
    from .life import Life

_TOOL = r"(?:\w+=\S+ )*(?:pulumi|kubectl|hcloud|talosctl|(?:bin/)?oxide)"
_COMMAND = re.compile(rf"`({_TOOL} [^`]*)`|(?<=: )((?:pulumi|kubectl|hcloud|oxide) [a-z][^\n;`]*)")

_NOT_FOLLOWED = (
    # They only show something, or name the step that was interrupted.
    r"talosctl( -n \S+)? (dmesg|service|service etcd|logs \S+|etcd status)",
    r"talosctl (apply-config|upgrade|upgrade-k8s|reboot|reset|etcd|image)",
    r"kubectl( -n \S+)? (get|logs|describe) .*",
    r"oxide (status|diagnose)",
    # It follows a choice in the boot menu, which the model lacks.
    r"talosctl -n \S+ rollback",
    # The model has no firewall, so tests/lab/programs/test_ci_jobs.py covers it instead.
    r"oxide firewall open",
    # The model's program has no applications, so soak_applications.py covers it instead.
    r"pulumi up --target '\*\*::NAME'",
    # It deletes the cluster, so tests/lab/lifecycle/test_destroy.py covers it instead.
    r"pulumi destroy|pulumi state unprotect --all",
)

_WAITING_DRAIN = re.compile(r"The drain of \S+ will wait")
_UNREACHABLE_NODES = re.compile(r"Check the Hetzner console of (.+?) for the cause")

PLAIN_UP = "pulumi up"


@dataclass(frozen=True)
class Advice:
    """One command, and the message that contains it."""

    command: str
    message: str

    @property
    def kind(self) -> str:
        """The command without its names and numbers."""
        return " ".join(word for word in self.command.split() if not re.search(r"\d", word))

    @property
    def changes_settings(self) -> bool:
        return self.command.startswith("pulumi config ")

    def is_outdated(self, life: Life) -> bool:
        """Whether this is a warning about a state that ended before its run did."""
        world = life.world
        if self.message not in world.warnings:
            return False
        if _WAITING_DRAIN.match(self.message):
            # The preview has read the pods from the API.
            return not world.api_serves()
        if unreachable := _UNREACHABLE_NODES.search(self.message):
            servers = map(world.server_named, unreachable[1].split(", "))
            return all(server and world.is_up(server) for server in servers)
        return False

    def follow(self, life: Life) -> None:
        """Run the command with the life's current settings, and fail unless it is accepted."""
        for command in self.command.split(" && "):
            problem = _run(life, shlex.split(command), self.message)
            assert not problem, (
                f"advice fails: `{command}`: {problem}\n  advised by: {self.message}"
            )


def advice_in(messages: Iterable[str]) -> list[Advice]:
    """The commands that change something, each once and in the order of the messages."""
    advice_by_command: dict[str, Advice] = {}
    for message in messages:
        for quoted, bare in _COMMAND.findall(message):
            command = quoted or bare
            if not any(re.fullmatch(pattern, command) for pattern in _NOT_FOLLOWED):
                advice_by_command.setdefault(command, Advice(command, message))
    return list(advice_by_command.values())


def _run(life: Life, words: list[str], message: str) -> str | None:
    """Run a command and return the reason for its failure, or None if it succeeds."""
    world = life.world
    match words:
        case ["pulumi", "up"]:
            return _up(life)
        case ["pulumi", "up", "--refresh"]:
            life.refresh()
            return _up(life)
        case ["pulumi", "up", "--replace", urn]:
            if urn not in life.engine.state.resources:
                return "no such resource in the state"
            return _up(life, life.engine.state.resources[urn].inputs["name"])
        case ["pulumi", "refresh"]:
            return None if life.refresh().ok else str(life.engine.last.failures)
        case ["pulumi", "config", "set", "talosVersion", version]:
            number = [talos_version(candidate) for candidate in range(BAD + 1)].index(version)
            life.spec = replace(life.spec, talos=number)
        case ["pulumi", "config", "set", "kubernetesVersion", version]:
            _, minor, patch = map(int, version.split("."))
            life.spec = replace(life.spec, kubernetes_minor=minor, kubernetes=patch - 2)
        case ["pulumi", "config", "set", "--path", "talos.schematicId", schematic_id]:
            life.spec = replace(life.spec, schematic_id=schematic_id)
        case ["oxide", "recover"]:
            life.recover()
        case ["oxide", "replace", *arguments]:
            result = life.replace_node(*arguments)
            return result.text if result.code else None
        case ["kubectl", *_] if not world.api_serves():
            return "the Kubernetes API does not answer"
        case ["kubectl", "uncordon", *names] | ["kubectl", "delete", "node", *names]:
            if missing := set(names) - set(world.nodes):
                return f"no such node: {missing}"
            life.cordoned_by_hand -= set(names)
            for name in names:
                world.nodes[name].cordoned = False
                if words[1] == "delete":
                    del world.nodes[name]
        case ["kubectl", "drain", *arguments]:
            for name in (argument for argument in arguments if not argument.startswith("--")):
                if (node := world.nodes.get(name)) is None:
                    return f"no such node: {name}"
                life.cordoned_by_hand |= set() if node.cordoned else {name}
                node.cordoned = True
                node.pods = {}
        case ["kubectl", "-n", "default", "delete", "pvc", claim]:
            world.local_volumes.discard(claim.removeprefix("local-"))
        case ["kubectl", "-n", "default", "patch", "deployment", "web", "-p", patch]:
            for spec in world.pod_specs.values():
                spec |= json.loads(patch)["spec"]["template"]["spec"]
        case ["hcloud", "server", "reset"]:
            for server in world.servers.values():
                if world.hangs(server):
                    world.boot(server)
        case ["hcloud", "server", verb, name, *rest]:
            server = _server(life, name)
            return _on_server(life, server, [verb, *rest]) if server else "no such server"
        case _:
            raise AssertionError(f"the model cannot run `{shlex.join(words)}` of: {message}")
    return None


def _up(life: Life, *replaced: str) -> str | None:
    """Run `up`. It may fail for a different reason, but must not be rejected or skip its task."""
    old_ids = {
        life.world.server_named(name) and life.world.server_named(name).id for name in replaced
    }
    run = life.up(life.spec, replace=replaced)
    if run.refused or old_ids & life.world.servers.keys():
        return str(run.failures)
    return None


def _server(life: Life, name: str) -> Server | None:
    """By id, or by its name at Hetzner, which differs from the node's in the model."""
    return life.world.servers.get(name.removeprefix("renamed-"))


def _on_server(life: Life, server: Server, words: list[str]) -> str | None:
    match words:
        case ["reset"] if not server.on:
            return "the server is off"
        # Each is advised only if the server's console shows that the node does not work.
        case ["reset" | "poweroff"] if not (server.dead or is_broken_by_flaw(life.world, server)):
            pass
        case ["reset"]:
            life.world.boot(server)
        case ["poweroff"]:
            server.on = False
        case ["poweron"]:
            if not server.on:
                life.world.boot(server)
        case ["disable-protection", "delete", "rebuild"]:
            server.protected = False
        case _:
            raise AssertionError(f"the model cannot run `hcloud server {shlex.join(words)}`")
    return None
