"""Follows docs/restore.md and the advice of `oxide diagnose` in a shell, as a reader does."""

import re
import sys
from pathlib import Path

from tests.lab.helpers.documented_restore import LOST, SNAPSHOT, WIPED, command_lines
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import findings_in, run_shell

VERIFIED = "Snapshot verified"
RESTORED = "etcd was restored"
RESERVED = "a PV reserves it"

_REPAIR = re.compile(r"(?<!look at )`((?:hcloud|echo|talosctl|kubectl) [^`]*)`")


class Reader:
    """The program takes what a reader would edit in it from the config namespace `app`."""

    def __init__(self, stack, *, has_settings_in_code=False):
        self.stack = stack
        self._has_settings_in_code = has_settings_in_code
        hcloud = stack.project / "tools" / "hcloud"
        hcloud.parent.mkdir(exist_ok=True)
        script = Path(__file__).with_name("hcloud_cli.py")
        hcloud.write_text(f'#!/bin/sh\nexec "{sys.executable}" -P "{script}" "$@"\n')
        hcloud.chmod(0o755)

    def attempt(self, command):
        variables = "KUBECONFIG=kubeconfig.secret TALOSCONFIG=talosconfig.secret"
        script = f'export PATH="$PATH:$PWD/tools" {variables}\n{command}'
        process = run_shell(self.stack.lab, self.stack.project, script)
        print(f"$ {command}\n{process.stdout}", flush=True)
        return process

    def run(self, command):
        process = self.attempt(command)
        assert process.returncode == 0, command
        return process.stdout

    def servers(self, role):
        selector = f"cluster={self.stack.name},role={role}"
        return self.stack.cloud.servers.get_all(label_selector=selector)

    def select_snapshot(self):
        select, preview = command_lines("Selecting the snapshot")
        self.run(select)
        if self._has_settings_in_code:
            ignored = self.attempt(preview).stdout
            assert VERIFIED not in ignored
            assert "ControlPlane.backup.restore_from" in ignored
            self.stack.set("app:snapshot", SNAPSHOT)
        assert VERIFIED in self.attempt(preview).stdout

    def erase_etcd(self, heading):
        if heading == WIPED:
            self._run_on("control-plane", command_lines(WIPED)[0])
            eventually("the API is down", lambda: self.attempt("kubectl get nodes").returncode)
            return
        for server in self.servers("control-plane"):
            server.delete().wait_until_finished()
        self.run(command_lines(LOST)[0])

    def restart_nodes(self):
        """Steps 1 to 3 of "After a restore"."""
        unset, kubelets, cilium, *_ = command_lines("After a restore")
        self.run(unset)
        self.stack.unset("app:snapshot")
        self._run_on("worker", kubelets)
        workers = {server.name for server in self.servers("worker")}
        eventually("the workers are Ready", lambda: workers <= set(self.stack.ready_nodes()))
        self.run(cilium)

    def findings(self):
        return findings_in(self.attempt("bin/oxide diagnose --json").stdout)

    def follow_advice(self, plain_claims=()):
        """Step 4. Given a choice of StorageClasses, only `plain_claims` get the unencrypted one."""
        for _ in range(4):
            report = self.attempt(command_lines("After a restore")[3]).stdout
            findings = re.findall(".*\n  -> .*", report.partition("Checked:")[0])
            repairs = [self._follow(finding, plain_claims) for finding in findings]
            if not any(repairs):
                return
        raise AssertionError("the advice does not end")

    def _follow(self, finding, plain_claims):
        """Return whether the finding has a command."""
        commands = _REPAIR.findall(finding)
        if commands:
            is_plain = any(claim in finding for claim in plain_claims)
            self.run(commands[0 if is_plain else -1])
        elif annotation := re.search(r"annotation `\S+ (\S+)`", finding):
            self.stack.set("app:balancer", annotation[1])
        elif "metadata.name" in finding:
            self.stack.set("app:claim", re.search(r"PVC \S+/(\S+)", finding)[1])
        return bool(commands)

    def refresh(self):
        """Step 5."""
        self.stack.set("app:description", "restored")
        assert "etcd will be restored" not in self.run(command_lines("After a restore")[4])

    def _run_on(self, role, command):
        # This saves the talosconfig.
        self.stack.talosctl("config", "info")
        addresses = ",".join(server.private_net[0].ip for server in self.servers(role))
        self.run(re.sub(r"-n \S+", f"-n {addresses}", command))
