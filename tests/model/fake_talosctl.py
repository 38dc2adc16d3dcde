"""A fake talosctl backed by the model's world."""

import contextlib
import json
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Self

from oxide_components.clients.talos.talosctl import NoAnswerError, TalosError
from tests.support.etcd_files import etcd_snapshot
from tests.support.fakes.nodes.cluster import _table, service_text
from tests.support.recording import KUBECONFIG

from .machine_config_text import is_unreadable, kubelet_version, needs_reboot, with_kubernetes
from .objects import FIRST_TALOS, Server
from .world import CONFIG_VERSION_KEY, STATIC_PODS, World

FORBIDDEN = (
    "unexpected status from HEAD request to https://registry.k8s.io/v2/pause/manifests/3.10: "
    "403 Forbidden"
)


class FakeTalosctl:
    """talosctl with the credentials of the one cluster."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._files: dict[str, str] = {}
        self._timeout = 0.0

    @contextlib.contextmanager
    def file(self, text: str) -> Iterator[str]:
        """A file for a command to read."""
        name = f"file-{len(self._files)}"
        self._files[name] = text
        yield name

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def client_version(self) -> str:
        """Version of the command itself."""
        return FIRST_TALOS

    def offline(self, *args: str) -> str:
        """Generate or validate a config. The model's settings have no invalid patches."""
        assert args[0] in ("gen", "validate"), args
        return ""

    def run(
        self,
        *args: str,
        node: str,
        endpoint: str,
        timeout: float = 30,
        progress: Callable[[str], None] | None = None,
    ) -> str:
        """One command on one node through one control plane."""
        if "," in node:
            return "".join(
                self.run(*args, node=address, endpoint=endpoint, timeout=timeout)
                for address in node.split(",")
            )
        if args[:2] == ("logs", "controller-runtime"):
            # Counting this read would move the kill points of the recorded lives.
            return self.controller_log(node)
        world = self._world
        world.call()
        words = [arg for arg in args if not arg.startswith("-") or arg == "-"]
        flags = {
            key: value
            for key, _, value in (arg.partition("=") for arg in args if arg.startswith("--"))
        }
        if world.talos_refusals > 0:
            world.talos_refusals -= 1
            raise _talos_error(
                args, node, "rpc error: code = Unavailable desc = connection refused"
            )
        if "Talos" in world.locked_out:
            world.sleep(timeout)
            raise NoAnswerError(f"talosctl {args[0]} on {node}: no answer within {timeout:.0f} s")
        via = next((s for s in world.servers.values() if s.public == endpoint), None)
        server = world.server_at(node)
        if via is None or server is None or not (world.is_up(via) and world.is_up(server)):
            world.sleep(min(timeout, 3))
            raise _talos_error(args, node, "rpc error: code = Unavailable desc = no route to host")
        if via.config is None or not via.is_control_plane:
            raise _talos_error(args, node, "rpc error: code = Unimplemented desc = no apid proxy")
        handler = getattr(self, f"_{words[0].replace('-', '_')}", None)
        if handler is None:
            raise AssertionError(f"the model knows no talosctl {words[0]}")
        self._timeout = timeout
        output: str = handler(server, words[1:], flags)
        world.call()
        return output

    def controller_log(self, _address: str) -> str:
        return ""

    def _version(self, server: Server, _words: Sequence[str], _flags: dict[str, str]) -> str:
        return (
            f"Client:\n\tTag: v1.13.9\nServer:\n\tNODE: {server.private}\n\tTag: {server.talos}\n"
        )

    def _upgrade(self, server: Server, _words: Sequence[str], flags: dict[str, str]) -> str:
        assert "--no-reboot" in flags
        server.installed, server.installed_schematic = self._pull(server, flags["--image"])
        if is_unreadable(server.config or "", server.installed):
            self._world.violations.append(f"{server.name} cannot read its config after a reboot")
        return ""

    def _image(self, server: Server, words: Sequence[str], _flags: dict[str, str]) -> str:
        if words[0] == "remove":
            return ""
        assert words[0] == "pull", words
        if not words[-1].startswith("registry.k8s.io/"):
            self._pull(server, words[-1])
        elif server.public in self._world.blocked:
            if not server.talos.startswith("v1.13."):
                raise _talos_error(["image"], server.private, FORBIDDEN)
            # Talos 1.13 keeps retrying.
            self._world.sleep(self._timeout)
            raise NoAnswerError(f"talosctl image on {server.private}: no answer")
        return ""

    def _dmesg(self, server: Server, _words: Sequence[str], _flags: dict[str, str]) -> str:
        return f"[talos] retrying error: {FORBIDDEN}\n" * (server.public in self._world.blocked)

    def _pull(self, server: Server, image: str) -> tuple[str, str]:
        """Talos version and schematic of an installer."""
        schematic, _, version = image.rpartition("/")[2].partition(":")
        if self._world.is_bad_image(server, version, schematic, "installer"):
            reason = f"rpc error: code = NotFound desc = error pulling image: {image}: not found"
            raise _talos_error(["image"], server.private, reason)
        return version, schematic

    def _upgrade_k8s(self, _server: Server, _words: Sequence[str], flags: dict[str, str]) -> str:
        world = self._world
        up = {server.name for server in world.servers.values() if world.is_up(server)}
        if unreachable := sorted(set(world.nodes) - up):
            # It contacts every node that has a Node object before it upgrades anything.
            raise _talos_error(["upgrade-k8s"], unreachable[0], "no route to host")
        for server in world.servers.values():
            if server.name not in up or server.config is None:
                continue
            # Nodes that already run the version are skipped.
            if kubelet_version(server.config) != f"v{flags['--to']}":
                world.touch(server.name, "Kubernetes upgraded")
                server.config = with_kubernetes(server.config, flags["--to"])
                if server.name in world.nodes:
                    world.nodes[server.name].kubelet = kubelet_version(server.config)
        return ""

    def _kubeconfig(self, server: Server, _words: Sequence[str], _flags: dict[str, str]) -> str:
        if not server.is_control_plane:
            raise _talos_error(["kubeconfig"], server.private, "not a control plane")
        return KUBECONFIG

    def _list(self, server: Server, words: Sequence[str], _flags: dict[str, str]) -> str:
        assert words == ["/var/lib/etcd"], words
        return "NODE   NAME\n.\nmember\n" if server.etcd_data else "NODE   NAME\n.\n"

    def _bootstrap(self, server: Server, _words: Sequence[str], _flags: dict[str, str]) -> str:
        if server.etcd_data:
            raise _talos_error(["bootstrap"], server.private, "rpc error: code = AlreadyExists")
        self._world.bootstrap_etcd(server)
        return ""

    def _get(self, server: Server, words: Sequence[str], _flags: dict[str, str]) -> str:
        if words == ["machineconfig", "v1alpha1", "json"]:
            return json.dumps({"node": server.private, "spec": server.config}) + "\n"
        if words[0] == "machineconfig":
            # JSON is YAML too, and much faster to write.
            return json.dumps({"metadata": {"id": "v1alpha1"}, "spec": server.config})
        if words[0] == "machinestatus":
            return json.dumps({"spec": {"stage": "running" if server.has_booted else "booting"}})
        if words[0] == "etcdservicespecs":
            return json.dumps({"metadata": {"version": server.etcd_starts}})
        if words[0] == "extensions":
            # Without a schematic, the image is not from the Image Factory, and has one extension.
            name = "schematic" if server.schematic else "zfs"
            metadata = {"name": name, "version": server.schematic}
            return json.dumps({"spec": {"metadata": metadata}})
        assert words[0] == "staticpods", words
        pod = {"metadata": {"annotations": {CONFIG_VERSION_KEY: str(server.config_version)}}}
        return "\n---\n".join(
            json.dumps({"metadata": {"id": component}, "spec": pod}) for component in STATIC_PODS
        )

    def _read(self, server: Server, words: Sequence[str], _flags: dict[str, str]) -> str:
        assert words == ["/proc/sys/kernel/random/boot_id"], words
        return f"{server.boot_id}\n"

    def _apply_config(self, server: Server, _words: Sequence[str], flags: dict[str, str]) -> str:
        config = self._files[flags["--file"]]
        mode = flags["--mode"]
        if is_unreadable(config, server.talos):
            reason = "rpc error: code = InvalidArgument desc = not registered"
            raise _talos_error(["apply-config"], server.private, reason)
        if mode == "staged":
            self._world.touch(server.name, "config staged")
            server.staged = config
            return ""
        assert mode == "no-reboot", mode
        if self._world.apply_refusals > 0:
            self._world.apply_refusals -= 1
            raise _talos_error(["apply-config"], server.private, "rpc error: code = Internal")
        if needs_reboot(server.config or "", config):
            reason = "rpc error: code = InvalidArgument desc = this config change can't be applied in immediate mode"
            raise _talos_error(["apply-config"], server.private, reason)
        self._world.apply(server, config)
        return ""

    def _reboot(self, server: Server, _words: Sequence[str], _flags: dict[str, str]) -> str:
        is_same = (server.installed, server.installed_schematic) == (server.talos, server.schematic)
        action = "reboot" if is_same else "upgrade"
        self._world.stop(server, action, permanently=False)
        self._world.boot(server)
        return ""

    def _etcd(self, server: Server, words: Sequence[str], _flags: dict[str, str]) -> str:
        world = self._world
        local_member = world.member_on(server)
        if local_member is None or not world.is_member_running(local_member):
            # Talos waits for etcd until the caller's timeout.
            world.sleep(self._timeout)
            raise NoAnswerError(f"talosctl etcd on {server.private}: no answer")
        if words[0] == "status":
            leader = next((m.id for m in world.voters() if world.is_member_running(m)), "0")
            learner = str(world.now < local_member.votes_at).lower()
            error = "" if world.has_quorum() else "etcdserver: no leader"
            return _table(
                [
                    ["NODE", "MEMBER", "LEADER", "LEARNER", "PROTOCOL", "STORAGE", "ERRORS"],
                    [
                        *(server.private, local_member.id, leader if not error else "0", learner),
                        *("3.6.12", "3.6.0", error),
                    ],
                ]
            )
        if words[0] == "snapshot":
            Path(words[1]).write_bytes(etcd_snapshot())
            return ""
        if not world.has_quorum():
            raise _talos_error(["etcd"], server.private, "etcdserver: request timed out")
        if words[0] == "downgrade":
            # All Talos versions in the model have the same etcd minor version.
            assert words[1] == "cancel", words
            return ""
        if words[0] == "members":
            headers = ["NODE", "ID", "HOSTNAME", "PEER URLS", "CLIENT URLS", "LEARNER"]
            rows = [
                [
                    server.private,
                    m.id,
                    m.name,
                    f"https://{m.address}:2380",
                    f"https://{m.address}:2379",
                    str(world.now < m.votes_at).lower(),
                ]
                for m in world.members.values()
            ]
            return _table([headers, *rows])
        if words[0] == "leave":
            member = local_member
        else:
            assert words[0] == "remove-member", words
            requested_member = world.members.get(words[1])
            if requested_member is None:
                raise _talos_error(["etcd"], server.private, "etcdserver: member not found")
            member = requested_member
        if (refusal := world.removal_refusal(member)) is not None:
            raise _talos_error(["etcd"], server.private, refusal)
        world.remove_member(member)
        if words[0] == "leave":
            server.etcd_left = True
            server.etcd_data = False
        return ""

    def _service(self, server: Server, words: Sequence[str], _flags: dict[str, str]) -> str:
        if not words:
            rows = [["NODE", "SERVICE", "STATE", "HEALTH", "LAST CHANGE", "LAST EVENT"]]
            if self._world.is_broken(server, "service"):
                event = "Waiting for extension service config"
                rows.append([server.private, "ext-zfs", "Waiting", "?", "1m2s ago", event])
            return _table(rows)
        if words == ["kubelet", "restart"]:
            server.registered = False
        if words == ["kubelet"] and self._world.is_broken(server, "kubelet"):
            return service_text(waits="Error running kubelet, going to restart forever")
        local_member = self._world.member_on(server)
        etcd_is_down = words == ["etcd"] and (
            local_member is None or not self._world.is_member_running(local_member)
        )
        return service_text(waits="etcd is to join" if etcd_is_down else None)

    def _containers(self, server: Server, _words: Sequence[str], _flags: dict[str, str]) -> str:
        name = f"kube-system/kube-apiserver-{server.name}:kube-apiserver:{server.boot}"
        row = f"{server.private}   k8s.io   {name}   image   7   CONTAINER_RUNNING\n"
        return "NODE   NAMESPACE   ID   IMAGE   PID   STATUS\n" + row * self._world.serves(server)

    def _logs(self, _server: Server, words: Sequence[str], _flags: dict[str, str]) -> str:
        assert words == ["etcd"], words
        return ""

    def _reset(self, server: Server, _words: Sequence[str], flags: dict[str, str]) -> str:
        assert flags["--reboot"] == "false"
        if server.wipe_fails:
            self._world.touch(server.name, "reset failed")
            self._world.boot(server)
            return ""
        self._world.stop(server, "reset", permanently=True)
        server.config = server.staged = None
        server.etcd_data = False
        return ""


def _talos_error(args: Sequence[str], node: str, reason: str) -> TalosError:
    return TalosError(f"talosctl {args[0]} on {node}: {reason}", f"error: {reason}\n")
