"""Follows docs/restore.md in a shell, as a reader does."""

import re
import subprocess
import sys
from pathlib import Path

from tests.lab.helpers.documented_restore import LOST, SNAPSHOT, WIPED, command_lines
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import findings_in, run_shell, shell_environment

VERIFIED = "Snapshot verified"
RESTORED = "etcd was restored"
RESERVED = "a PV reserves it"
RECONNECTED = "Nothing is left to reconnect"

_CLASS_QUESTION = "Type the one that it was created with. Enter skips it: "
_EXCHANGE_QUESTION = re.compile(r"To give the PVC volume (\d+), type that ID. Enter skips it: $")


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

    def remove_setting(self):
        """Step 1 of "After a restore"."""
        self.run(command_lines("After a restore")[0])
        self.stack.unset("app:snapshot")

    def reconnect(self, command=None, *, plain_claims=()):
        """Step 2. Accept each exchange. Only `plain_claims` get the unencrypted StorageClass."""
        command = command or command_lines("After a restore")[1]
        process = subprocess.Popen(
            ["timeout", "900", "bash", "-c", command],
            cwd=self.stack.project,
            env=shell_environment(self.stack.lab, self.stack.project),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        output = ""
        with process:
            while character := process.stdout.read(1):
                output += character
                if answer := _answer(output, plain_claims):
                    print(answer, file=process.stdin, flush=True)
                    output += f"{answer}\n"
        print(f"$ {command}\n{output}", flush=True)
        assert process.returncode == (RECONNECTED not in output)
        return output

    def findings(self):
        return findings_in(self.attempt("bin/oxide diagnose --json").stdout)

    def follow_list(self, report):
        """Do what `oxide reconnect` has left: edit the program, and delete PVCs without data."""
        for finding in re.findall(".*\n  -> .*", report):
            if "its Service default/site" in finding:
                self.stack.set("app:balancer", re.search(r"annotation `\S+ (\S+)`", finding)[1])
            elif "metadata.name" in finding:
                self.stack.set("app:claim", re.search(r"PVC \S+/(\S+)", finding)[1])
            elif "is not in the Hetzner project" in finding:
                self.run(re.search("`(kubectl .* delete pvc/.*?)`", finding)[1])
            else:
                assert finding.startswith("warning: load balancer"), finding

    def exchange_balancer(self, service, current, original):
        (command,) = command_lines("A load balancer has lost its Service")
        values = {
            "NEW_ID": current.id,
            "NAMESPACE": "default",
            "SERVICE": service,
            "OLD_NAME": original.name,
        }
        self.run(re.sub("|".join(values), lambda match: str(values[match[0]]), command))

    def refresh(self):
        """Step 3."""
        self.stack.set("app:description", "restored")
        assert "etcd will be restored" not in self.run(command_lines("After a restore")[2])
        assert self.stack.reported_releases() == []

    def _run_on(self, role, command):
        # This saves the talosconfig.
        self.stack.talosctl("config", "info")
        addresses = ",".join(server.private_net[0].ip for server in self.servers(role))
        self.run(re.sub(r"-n \S+", f"-n {addresses}", command))


def _answer(output, plain_claims):
    if output.endswith("Type yes to continue: "):
        return "yes"
    if output.endswith(_CLASS_QUESTION):
        claim = re.findall(r"of PVC (\S+) has", output)[-1]
        return "hcloud-volumes" if claim in plain_claims else "hcloud-volumes-encrypted"
    exchange = _EXCHANGE_QUESTION.search(output[-100:])
    return exchange and exchange[1]
