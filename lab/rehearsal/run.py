"""
Runs a rehearsal: creates the cluster as deployed, then applies the project's current settings.
"""

import argparse
import json
import os
import signal
import subprocess
import tempfile
from functools import partial
from pathlib import Path

import yaml

from lab import paths
from lab.commands import has_chosen_real_nodes
from lab.errors import LabError
from lab.instance import REAL_STACK_VARIABLES, Lab, running, write_private
from lab.program import copy_program
from lab.rehearsal import containers, outcome, stand_ins
from lab.rehearsal.real_stack import RealStack, Settings, read
from lab.rehearsal.witness import watched
from oxide_components.commands.plan.command import Plan, plan_of
from oxide_components.commands.plan.preview import next_run
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.errors import OxideError

REFUSED = 2
"""Exit code if the update is rejected or fails. It is 1 if the rehearsal cannot run."""

_UP = ("up", "--yes", "--skip-preview")
_NOT_REHEARSED = ("your program (it is not run)", "volumes", "pod placement")

_DEAD_PROXY_URL = "http://127.0.0.1:9"
_LOOPBACK = "127.0.0.0/8,localhost,::1,127.0.0.1"
_BLOCKING_PROXY = {
    "http_proxy": _DEAD_PROXY_URL,
    "https_proxy": _DEAD_PROXY_URL,
    "no_proxy": _LOOPBACK,
}
"""A proxy that does not exist, so that only loopback addresses are reachable."""

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def rehearse(args: argparse.Namespace) -> int:
    """
    Creates a copy of a user's cluster in a separate lab, updates it, and reports on each node.
    """
    for number in _STOP_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, _interrupt)
    os.environ["PATH"] = os.pathsep.join([os.environ.get("PATH", os.defpath), str(paths.BIN)])
    try:
        is_real = has_chosen_real_nodes()
        replaced = set[str]()
        adapt = partial(containers.adapt_to_lab, replaced=replaced) if is_real else None
        objects = stand_ins.objects(args.objects, adapt) if args.objects else []
        os.chdir(args.directory)
        real = read(PulumiCli(args.stack))
        real.unknown.extend(sorted(replaced))
        with tempfile.TemporaryDirectory(prefix="rehearsal-", ignore_cleanup_errors=True) as home:
            stand_ins.place_kubernetes(Path(home, "state", "kubernetes"), real)
            if not is_real:
                _block_network()
            with running(Path(home, "state"), real_nodes=is_real) as lab:
                # Block the network only now: the nodes already have their proxy settings for the
                # registries.
                _block_network()
                project = Path(home, "project")
                project.mkdir()
                copy_program(project)
                os.chdir(project)
                return _run(lab, real, objects)
    except OSError as error:
        message = f"{error.filename}: {error.strerror}" if error.filename else str(error)
        raise LabError(message) from None
    except (OxideError, yaml.YAMLError) as error:
        raise LabError(str(error)) from None


def _block_network() -> None:
    os.environ.update(
        _BLOCKING_PROXY, **{name.upper(): _BLOCKING_PROXY[name] for name in _BLOCKING_PROXY}
    )


def _interrupt(*_: object) -> None:
    # Ignore further signals: a second Ctrl-C would abort the cleanup.
    for number in _STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def _run(lab: Lab, real: RealStack, objects: list[stand_ins.Object]) -> int:
    """Runs the rehearsal in a started lab. The working directory is a new project."""
    for name in REAL_STACK_VARIABLES:
        os.environ.pop(name, None)
    # The CLI accepts --event-log only with PULUMI_DEBUG_COMMANDS.
    os.environ.update(lab.variables(), PULUMI_DEBUG_COMMANDS="true")
    lab.pulumi("stack", "init", real.name, cwd=".")
    plan = _plan(lab, real, {**real.recorded, **real.versions})
    planned = {step.node for step in plan.nodes}
    if planned != real.nodes:
        why = "; ".join(plan.refused) or f"they declare {', '.join(sorted(planned))}"
        raise LabError(
            f"the settings of the last successful update do not declare {', '.join(sorted(real.nodes))}: "
            f"{why}. An unfinished run and settings in a program cannot be rehearsed"
        )
    print(f"lab: creating a copy of {real.cluster}: {len(planned)} nodes", flush=True)
    lab.pulumi(*_UP, cwd=".")
    kubeconfig = lab.pulumi("stack", "output", "--show-secrets", "kubeconfig", cwd=".").stdout
    write_private(lab.kubeconfig, kubeconfig)
    if objects:
        print(f"lab: applying {len(objects)} Kubernetes objects", flush=True)
        _deploy(objects)
    plan = _plan(lab, real, real.wanted)
    refused = [("", reason) for reason in plan.refused]
    if not refused:
        changes = dict.fromkeys(step.change for step in plan.nodes) or ["no node changes"]
        print(f"lab: updating the copy: {'; '.join(changes)}\n", flush=True)
        with watched(kubeconfig) as events:
            lab.pulumi(*_UP, "--event-log=events.json", cwd=".", check=False)
        changed = [step.node for step in plan.nodes]
        nodes = {*changed, *real.nodes}
        log_arguments = Path("events.json"), real.cluster, nodes
        refused = outcome.refusals(*log_arguments)
        all_events = [*events, *outcome.applied(*log_arguments)]
        print(outcome.table(changed, all_events, dict(refused)), end="\n\n")
    for reason in (reason for node, reason in refused if not node):
        print(f"Refused: {reason}")
    missing = [] if objects else ["your applications (--objects)"]
    if not lab.has_real_nodes:
        missing.append("images")
    print(f"Not rehearsed: {', '.join([*_NOT_REHEARSED, *missing, *real.unknown])}")
    return REFUSED if refused else 0


def _plan(lab: Lab, real: RealStack, settings: Settings) -> Plan:
    """Writes these settings into the stack's file, and returns the result of `oxide plan`."""
    file = Path(f"Pulumi.{real.name}.yaml")
    document = yaml.safe_load(file.read_text())
    lab_settings = stand_ins.adapt_to_lab(settings, real.unknown, has_real_nodes=lab.has_real_nodes)
    stand_ins.keep_unencrypted(lab_settings, real.safe_defaults)
    document["config"] = {f"oxide:{key}": value for key, value in lab_settings.items()}
    file.write_text(yaml.safe_dump(document))
    return plan_of(next_run(PulumiCli(real.name)))


def _deploy(objects: list[stand_ins.Object]) -> None:
    names = {manifest["metadata"].get("namespace", "default") for manifest in objects} - {"default"}
    namespaces = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": n}} for n in names]
    manifests = json.dumps({"apiVersion": "v1", "kind": "List", "items": [*namespaces, *objects]})
    for command in ("apply -f -", "wait deploy --all -A --for condition=Available --timeout=2m"):
        argv = ["kubectl", *command.split()]
        result = subprocess.run(argv, input=manifests, capture_output=True, text=True, check=False)
        if result.returncode:
            print(f"lab: some workloads are not running: {result.stderr.strip()}", flush=True)
