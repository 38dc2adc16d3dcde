"""The commands of `python -m lab`. Each function returns the exit code."""

import argparse
import os
import shlex
import shutil
import subprocess
import time

from lab import api, foreground, nodes_table, paths, stack, steps
from lab import vpn as lab_vpn
from lab.errors import LabError
from lab.instance import REAL_STACK_VARIABLES, Lab
from lab.tools.install import install
from lab.tools.progress import duration

_NEXT_STEPS = """
Next:
  eval "$(make -s env)"        point pulumi, kubectl, talosctl and helm at the lab
  pulumi config set workers 5
  pulumi up                    add three workers
  kubectl get nodes
  make down                    destroy the cluster and stop the lab"""

_DOWNLOADED_PLUGINS = """
This lab has the official provider plugins, in versions that it was not tested with.
If one of them has failed, start again with the tested ones:
  .venv/bin/python -m lab down --force && rm -rf .lab && LAB_TOOLS=build make up"""


def up(_args: argparse.Namespace) -> int:
    """Starts the lab, runs `pulumi up`, and shows the nodes and the slowest steps."""
    started = time.monotonic()
    lab = _chosen_lab()
    lab.start()
    stack.select(lab)
    if version := stack.kubernetes_version(lab):
        # Install it now. Otherwise it is built on first use, while Pulumi waits without showing
        # why.
        install({f"kubernetes-v{version}"})
    events = lab.state_dir / "events.json"
    if code := stack.up(lab, events):
        print(f"\n{_resume_hint(code)}. To delete everything, run `make down`.")
        if any(plugin.is_symlink() for plugin in paths.PLUGINS.iterdir()):
            print(_DOWNLOADED_PLUGINS)
        return code
    print(
        f"\n{_save_credentials_and_list_nodes(lab)}\n\nup in {duration(time.monotonic() - started)}",
        end="",
    )
    print(f"; longest steps: {longest}" if (longest := steps.slowest(events)) else "")
    print(_NEXT_STEPS)
    return 0


def down(args: argparse.Namespace) -> int:
    """Destroys the stack, removes it and stops the daemons."""
    lab = Lab()
    lab.kill_orphans()
    if args.force:
        lab.stop()
        stack.forget(lab)
        shutil.rmtree(lab.state_dir)
        print("deleted the lab and all its state")
        return 0
    if stack.exists(lab):
        lab.start()
        if code := stack.destroy(lab):
            print(
                "\nThe lab is still running. Run `make down` to retry, `make recover` after a "
                "killed run, or `.venv/bin/python -m lab down --force` to delete the lab."
            )
            return code
        stack.remove(lab)
    lab.stop()
    lab.use_emulated_nodes()
    return 0


def env(_args: argparse.Namespace) -> int:
    """Prints shell commands that point the shell's tools at this lab."""
    lab = Lab()
    lab.prepare()
    for name in REAL_STACK_VARIABLES:
        if name in os.environ:
            print(f"unset {name}")
    for name in ("HTTPS_PROXY", "https_proxy"):
        if os.environ.get(name, "").endswith(lab.settings.vpn):
            print(f"unset {name}")
    for name, value in lab.variables().items():
        print(f"export {name}={shlex.quote(value)}")
    return 0


def start(_args: argparse.Namespace) -> int:
    """Starts the daemons."""
    lab = _chosen_lab()
    lab.start()
    print(f"Hetzner Cloud API at {lab.endpoint}, servers at {lab.settings.public_prefix}.x.y")
    return 0


def stop(_args: argparse.Namespace) -> int:
    """Stops the daemons and keeps their state."""
    stopped = Lab().stop()
    print(f"stopped: {', '.join(stopped)}" if stopped else "nothing was running")
    return 0


def status(_args: argparse.Namespace) -> int:
    """Shows daemons, servers and nodes."""
    lab = Lab()
    print(f"state      {lab.state_dir}")
    print(f"api        {lab.endpoint}")
    print(f"addresses  {lab.settings.public_prefix}.0.0/16")
    for daemon in lab.daemons:
        process = daemon.running()
        state = f"pid {process.pid}" if process else "stopped"
        print(
            f"{daemon.name:<10} {state}{'' if not process or daemon.is_responding() else ', not responding'}"
        )
    if not lab.running():
        return 0
    servers = api.servers(lab)
    print(f"servers    {len(servers)}")
    for server in servers:
        address = server["public_net"]["ipv4"]
        print(f"  {server['name']:<24} {server['status']:<12} {address['ip'] if address else '-'}")
    if servers and lab.kubeconfig.exists():
        print(f"\n{nodes_table.read(lab)}")
    return 0


def vpn(args: argparse.Namespace) -> int:
    """Enables or disables access to the private networks for the lab's commands."""
    lab = Lab()
    if args.switch == "off":
        lab_vpn.disconnect(lab)
        print('private IP addresses are now unreachable: run eval "$(make -s env)" in open shells')
        return 0
    lab.start()
    proxy = lab_vpn.connect(lab, args.network)
    print(f'connected through {proxy}: run eval "$(make -s env)" in open shells')
    return 0


def recover(_args: argparse.Namespace) -> int:
    """Stops orphaned processes, starts the lab and runs `oxide recover` on the stack."""
    lab = Lab()
    for orphan in lab.kill_orphans():
        print(f"stopped {orphan}: its pulumi process has exited")
    lab.start()
    if not stack.exists(lab):
        raise LabError(f"there is no stack {lab.stack} to recover: run make up")
    command = [
        str(paths.PYTHON),
        "-m",
        "oxide_components.commands",
        "recover",
        "--stack",
        lab.stack,
        "--yes",
    ]
    if code := foreground.run(command, env=lab.env(), cwd=paths.ROOT):
        return code
    print(f"\n{_save_credentials_and_list_nodes(lab)}")
    return 0


def fault(args: argparse.Namespace) -> int:
    """Injects, lists or clears faults."""
    lab = Lab()
    if args.kind == "clear":
        api.clear_faults(lab)
        return 0
    if args.kind != "list":
        fields = dict(item.partition("=")[::2] for item in args.field)
        api.plan_fault(lab, {"kind": args.kind, **{k: _number(v) for k, v in fields.items()}})
    for planned in api.faults(lab):
        print(
            "  ".join(
                f"{name}={value}" for name, value in planned.items() if value not in ("", None)
            )
        )
    return 0


def logs(args: argparse.Namespace) -> int:
    """Shows the last lines of the daemons' logs."""
    lab = Lab()
    files = [str(d.log) for d in lab.daemons if not args.name or d.name in args.name]
    files = [file for file in files if os.path.exists(file)]
    if not files:
        raise LabError(f"no such log in {lab.state_dir}: the lab has not run yet")
    follow = ["-F"] if args.follow else []
    return subprocess.run(["tail", "-n", str(args.lines), *follow, *files], check=False).returncode


def _chosen_lab() -> Lab:
    """The instance, with the kind of nodes that LAB_NODES names."""
    lab = Lab()
    if has_chosen_real_nodes():
        lab.use_real_nodes()
    return lab


def has_chosen_real_nodes() -> bool:
    """Returns whether LAB_NODES selects real nodes, and installs them if so."""
    chosen = os.environ.get("LAB_NODES", "")
    if chosen == "real":
        install({"real-nodes"})
    elif chosen:
        raise LabError(f"LAB_NODES is {chosen!r}: set it to `real`, or unset it for emulated nodes")
    return bool(chosen)


def _resume_hint(code: int) -> str:
    if code == foreground.KILLED:
        return "pulumi was killed: run `make recover` to finish the update"
    return "Run `make up` to resume"


def _save_credentials_and_list_nodes(lab: Lab) -> str:
    """Saves the credentials of a cluster that is up and returns its table of nodes."""
    outputs = stack.save_credentials(lab)
    roles = {node["name"]: node["role"] for node in outputs.get("nodes", [])}
    return nodes_table.read(lab, roles)


def _number(text: str) -> str | float:
    try:
        return int(text)
    except ValueError:
        pass
    try:
        return float(text)
    except ValueError:
        return text
