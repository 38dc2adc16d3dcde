"""A stack as the commands reach it: through the command line of Pulumi. Whatever that refuses is a `PulumiError`."""

import json
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from oxide_components.errors import OxideError
from oxide_components.kubernetes.api import KubernetesApi


class PulumiError(OxideError):
    """A command of pulumi that has failed, with its last line; `output` is what it had printed."""

    def __init__(self, reason: str, output: str) -> None:
        super().__init__(reason)
        self.output = output


class PulumiCli:
    """The pulumi command on one stack: the selected one, unless it is named. `cluster` picks one where the stack has several."""

    def __init__(self, stack: str | None, cluster: str | None = None) -> None:
        executable = shutil.which("pulumi")
        if executable is None:
            raise OxideError("pulumi is not on PATH; install it and run this command again")
        self._executable = executable
        self.stack, self.cluster = stack, cluster
        self._stack = ["--stack", stack] if stack else []

    def show(self, *args: str) -> int:
        """Run `up`, `preview` or `refresh` in the user's terminal and return its exit code."""
        # Pulumi gets Ctrl-C too, and ends by itself. `run` would kill it and leave the stack locked.
        before = signal.signal(signal.SIGINT, lambda *_: None)
        # Pulumi prints the outputs after the errors, and `nodes` alone can fill the screen.
        command = [self._executable, *args, "--suppress-outputs", *self._stack]
        try:
            return subprocess.run(command, check=False).returncode
        finally:
            signal.signal(signal.SIGINT, before)

    def read(self, *args: str, text: str = "") -> str:
        """Run a command on the stack without prompts, with `text` as its input. Return its output."""
        return self._output(args, self._stack, text)

    def backend(self) -> str:
        """Return the URL of the backend that stores the state."""
        # This command rejects --stack.
        return str(json.loads(self._output(("whoami", "--json"), ()))["url"])

    def _output(self, args: Sequence[str], options: Sequence[str], text: str = "") -> str:
        done = subprocess.run(
            [self._executable, "--non-interactive", *args, *options],
            check=False,
            input=text,
            capture_output=True,
            text=True,
        )
        if done.returncode != 0:
            lines = done.stderr.strip().splitlines() or ["no reason given"]
            reason = f"pulumi {' '.join(args)}: {lines[-1].removeprefix('error: ')}"
            raise PulumiError(reason, done.stdout)
        return done.stdout

    def write(self, text: str, *args: str) -> None:
        """Feed a command through its standard input."""
        self.read(*args, text=text)

    def outputs(self, *needed: str) -> dict[str, Any]:
        """Outputs of the cluster in plain text: see `outputs_of`."""
        found = json.loads(self.read("stack", "output", "--json", "--show-secrets"))
        return outputs_of(found, self.cluster, needed)

    def stack_name(self) -> str:
        """Name of the stack with its organization and project."""
        return self.read("stack", "--show-name", "--fully-qualify-stack-names").strip()


def for_stack(advice: str, stack: str | None) -> str:
    """Advice whose commands act on this stack when they are pasted, whichever is selected."""
    commands = r"(`pulumi config set|`pulumi up|`oxide recover|`oxide replace|`oxide diagnose|\$\(bin/oxide access)"
    return re.sub(commands, rf"\1 --stack {stack}", advice) if stack else advice


def outputs_of(
    exported: Mapping[str, Any], cluster: str | None, needed: Sequence[str]
) -> dict[str, Any]:
    """Outputs of one cluster, exported one by one or together under a name. `cluster` is that name or its own; default: the only one."""
    missing = [name for name in needed if name not in exported]
    alone = [] if missing else [exported]
    named = {
        name: value
        for name, value in exported.items()
        if isinstance(value, Mapping) and value.keys() >= set(needed)
    }
    if cluster is None:
        found = alone or [*named.values()]
    elif cluster in named:
        found = [named[cluster]]
    else:
        every = [*alone, *named.values()]
        found = [one for one in every if (one.get("join") or {}).get("name") == cluster][:1]
    if len(found) == 1:
        return dict(found[0])
    if named:
        raise OxideError(
            f"the stack has {'no cluster ' + cluster if cluster else 'several clusters'}; name one: "
            + ", ".join(f"--cluster {name}" for name in sorted(named))
        )
    if alone:
        raise OxideError(
            f"no output of the stack tells of a cluster {cluster}; in the program, export each cluster under its name: "
            f'`pulumi.export("{cluster}", {cluster}.outputs)`'
        )
    raise OxideError(
        f"the stack has no output {missing[0]}; run `pulumi up`, or export what `cluster.outputs` has"
    )


def exported(pulumi: PulumiCli, *options: str) -> dict[str, Any]:
    """The stack's state."""
    deployment: dict[str, Any] = json.loads(pulumi.read("stack", "export", *options))
    return deployment


def resources_of(deployment: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Resources of an exported state; a stack that has never been up has none."""
    return deployment.get("deployment", {}).get("resources") or []


def identities_of(deployment: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the identity resource of each cluster in an exported state."""
    return [one for one in resources_of(deployment) if one["type"] == "oxide:index:ClusterIdentity"]


def apis_of(
    deployment: Mapping[str, Any], timeout: float = 10
) -> Iterator[tuple[str, KubernetesApi]]:
    """Names of the clusters whose API has served, and that API, out of a state with plain secrets."""
    for resource in resources_of(deployment):
        if resource["type"] == "oxide:index:ApiGate":
            # An earlier release may have recorded it in another way.
            with suppress(OxideError, OSError, KeyError, TypeError, ValueError):
                kubeconfig = json.loads(resource["inputs"]["kubeconfig"]["plaintext"])
                yield resource["inputs"]["cluster_name"], KubernetesApi(kubeconfig, timeout)
