"""Runs the steps of a new project's workflows under their conditions, as GitHub does."""

import subprocess
from collections.abc import Mapping

import yaml

from tests.lab.helpers import verify_command
from tests.lab.helpers.stacks import TRACEBACK, Stack, run_shell

RUNNER = "127.0.0.1"

_LOOKUP = f"""
import io, ipaddress, importlib.util
if importlib.util.find_spec("requests"):
    import requests, urllib3
    real = requests.adapters.HTTPAdapter.send
    def send(adapter, request, **options):
        if "icanhazip" not in request.url:
            return real(adapter, request, **options)
        answer = urllib3.HTTPResponse(io.BytesIO(b"{RUNNER}"), status=200, preload_content=False)
        return adapter.build_response(request, answer)
    requests.adapters.HTTPAdapter.send = send
is_global = ipaddress.IPv4Address.is_global.fget
ipaddress.IPv4Address.is_global = property(lambda ip: str(ip) == "{RUNNER}" or is_global(ip))
"""
"""Makes the address from which the lab's nodes see this machine its public address."""

_DOWNLOADS = ("sh ci/install-tools", "pulumi install")

Step = subprocess.CompletedProcess[str]


def on_runner(stack: Stack, script: str) -> Step:
    site = stack.project / "site"
    site.mkdir(exist_ok=True)
    (site / "sitecustomize.py").write_text(_LOOKUP)
    variables = f"export STACK={stack.name} RUNNER_ENVIRONMENT=github-hosted PYTHONPATH=$PWD/site"
    process = run_shell(stack.lab, stack.project, f"{variables}\n{script}")
    print(f"$ {script}\n{process.stdout}")
    assert TRACEBACK not in process.stdout
    return process


def run_workflow(stack: Stack, file: str, prelude: str = "") -> list[Step]:
    """Return the steps that ran. `prelude` is shell code that precedes each step."""
    (job,) = yaml.safe_load((stack.project / "ci" / file).read_text())["jobs"].values()
    outcomes: dict[str, str] = {}
    results = []
    for step in job["steps"]:
        script = step.get("run")
        if not script or script in _DOWNLOADS or not _holds(step.get("if"), outcomes):
            continue
        if "oxide verify" in script:
            # The pods of emulated nodes carry no traffic.
            script += f" --image={verify_command.IMAGE} {verify_command.only('nodes')}"
        results.append(on_runner(stack, prelude + script))
        outcomes[step.get("id", script)] = "failure" if results[-1].returncode else "success"
    return results


def _holds(condition: str | None, outcomes: Mapping[str, str]) -> bool:
    return {
        None: "failure" not in outcomes.values(),
        "${{ always() && steps.open.outcome != 'skipped' }}": "open" in outcomes,
        "${{ !cancelled() && steps.open.outcome == 'success' }}": outcomes.get("open") == "success",
    }[condition]
