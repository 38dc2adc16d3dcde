"""
Fixtures for a lab, separate from the user's, with real Pulumi and Kubernetes and a fake cloud.
"""

import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from hcloud import Client

from lab import api
from lab.instance import Lab, running
from tests.lab.helpers.hetzner_project import purge_project
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.packages import copied_package, git_repository, git_server
from tests.lab.helpers.stacks import Stack, make_stack
from tests.support import ROOT
from tests.support.fakes.servers.vault import vault


@pytest.fixture(scope="session")
def shared_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """A separate running lab. LAB_KEEP=1 keeps its directory and logs."""
    directory = tmp_path_factory.mktemp("lab")
    try:
        with vault() as variables, running(directory / "state") as lab:
            os.environ.update(variables)
            yield lab
    finally:
        if not os.environ.get("LAB_KEEP"):
            shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture(scope="module")
def lab(shared_lab: Lab) -> Iterator[Lab]:
    """The lab with an empty Hetzner project. The files that used it before vary from run to run."""
    yield shared_lab
    # A language host outlives a killed engine by minutes.
    shared_lab.kill_orphans()
    api.clear_faults(shared_lab)
    cloud = Client(token=shared_lab.token, api_endpoint=shared_lab.endpoint, poll_interval=0.1)
    eventually("the Hetzner project is empty", lambda: purge_project(cloud))


@pytest.fixture(scope="module")
def new_stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Callable[..., Stack]:
    """A factory for stacks of the Oxide program, each in its own project directory."""

    def make(name: str, **settings: object) -> Stack:
        _claim_stack_name(name, tmp_path_factory)
        # Reset the rate limit: a dozen clusters in a row would exceed Hetzner's hourly requests.
        api.reset_request_counts(lab)
        return make_stack(lab, tmp_path_factory.mktemp(f"project-{name}"), name, **settings)

    return make


@pytest.fixture(scope="module")
def uv_on_path(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    tools = tmp_path_factory.mktemp("tools")
    for name in ("uv", "uvx"):
        (tools / name).symlink_to(ROOT / ".venv" / "bin" / name)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(tools), prepend=":")
        patch.setenv("UV_CACHE_DIR", str(tmp_path_factory.getbasetemp() / "uv-cache"))
        yield


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Path, str]]:
    """A repository of Oxide, and its URL on this machine."""
    served = tmp_path_factory.mktemp("served")
    source = git_repository(copied_package(served / "oxide"))
    with git_server(source) as url:
        yield source, url


def _claim_stack_name(name: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    """
    Fail if two test files use the same stack name.

    The files that share a lab vary from run to run, so a clash would be flaky. Names are therefore
    tracked across all processes of a run.
    """
    names = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        names = names.parent
    names /= "stack-names"
    names.mkdir(exist_ok=True)
    test_file = os.environ["PYTEST_CURRENT_TEST"].split("::")[0]
    owner = names / name
    if not owner.exists():
        owner.write_text(test_file)
    assert owner.read_text() == test_file, (
        f"{owner.read_text()} and {test_file} both name a stack {name!r}"
    )
