"""The firewall and drift steps of the nightly job of 0.6.0. The IP address lookup is faked."""

import shutil
import zipfile
from collections.abc import Callable

import yaml

from tests.lab.helpers.stacks import Stack, run_shell
from tests.support import ROOT

FAKE = """
import pathlib
from oxide_components.components.assembly import foundation
foundation.current_cidr = pathlib.Path("address").read_text
"""
NO_LOOKUP = """
import importlib.util
if importlib.util.find_spec("requests"):
    from requests.adapters import HTTPAdapter
    real = HTTPAdapter.send
    def send(adapter, request, **options):
        if "icanhazip" in request.url:
            raise OSError("not in the lab")
        return real(adapter, request, **options)
    HTTPAdapter.send = send
"""
RUNNER = "127.0.0.1/32"
OFFICE = "203.0.113.7/32"
LAPTOP = "198.51.100.9/32"


def test_the_runner_is_allowed_only_during_the_job(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("nightly", controlPlanes="1", workers="0")
    stack.configure({"adminCidrs[0]": OFFICE, "adminCidrs[1]": "current"})
    project = stack.project
    (project / "__main__.py").write_text(FAKE + (project / "__main__.py").read_text())
    (project / "site").mkdir()
    (project / "site" / "sitecustomize.py").write_text(NO_LOOKUP)
    (project / "address").write_text(RUNNER)
    stack.up()
    (project / "address").write_text(LAPTOP)
    stack.ok("up", "--yes", "--skip-preview", "--target", "**Firewall**")
    (project / "address").write_text(RUNNER)
    (project / "ci").mkdir()
    with zipfile.ZipFile(ROOT / "tests/releases/oxide_components-0.6.0-py3-none-any.whl") as wheel:
        for name in ("ci/firewall", "ci/nightly.yml"):
            (project / name).write_bytes(wheel.read(f"oxide_components/commands/new/{name}"))
    steps = yaml.safe_load((project / "ci" / "nightly.yml").read_text())["jobs"]["check"]["steps"]
    shutil.copy(project / "Pulumi.nightly.yaml", project / "committed")

    def run(word: str) -> None:
        (script,) = (step["run"] for step in steps if word in step.get("run", ""))
        process = run_shell(
            stack.lab, project, f"export STACK=nightly PYTHONPATH=$PWD/site\n{script}"
        )
        assert process.returncode == 0, process.stdout

    def allowed() -> set[str]:
        rules = (rule for firewall in stack.cloud.firewalls.get_all() for rule in firewall.rules)
        return {cidr for rule in rules if rule.port == "50000" for cidr in rule.source_ips}

    # The second night starts from the state that the first one has left.
    for _ in range(2):
        shutil.copy(project / "committed", project / "Pulumi.nightly.yaml")
        run("firewall open")
        assert allowed() == {OFFICE, RUNNER}
        run("oxide plan")
        run("oxide diagnose")
        run("firewall close")
        assert allowed() == {OFFICE}
    stack.destroy()
