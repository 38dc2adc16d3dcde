"""A lab for the tests: the real engine and Kubernetes against the emulated cloud, apart from the user's own lab."""

import os
import shutil
from collections.abc import Callable, Iterator

import pytest
from hcloud import Client

from lab import api
from lab.instance import Lab, running
from tests.vault import vault

from .hetzner_project import emptied
from .stacks import Stack, make_stack
from .talos_support import eventually


@pytest.fixture(scope="session")
def shared_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """A running lab of its own. LAB_KEEP=1 leaves its directory for a look at the logs."""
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
    """The lab with an empty Hetzner project, whichever files used it before: that is decided anew in every run."""
    yield shared_lab
    api.clear_faults(shared_lab)
    cloud = Client(token=shared_lab.token, api_endpoint=shared_lab.endpoint, poll_interval=0.1)
    eventually("the Hetzner project is empty", lambda: emptied(cloud))


@pytest.fixture(scope="module")
def new_stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Callable[..., Stack]:
    """Makes stacks of the Oxide program, each in a project directory of its own."""

    def make(name: str, **settings: object) -> Stack:
        _claim(name, tmp_path_factory)
        # Twelve clusters in a row use up the requests that Hetzner allows in an hour.
        api.forget_requests(lab)
        return make_stack(lab, tmp_path_factory.mktemp(f"project-{name}"), name, **settings)

    return make


def _claim(name: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    """
    Fail where two test files use one name for a stack.

    Which files meet on a lab is decided anew in every run, so the clash would come and go. The names are kept for the whole run, over
    all of its processes.
    """
    names = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        names = names.parent
    names /= "stack-names"
    names.mkdir(exist_ok=True)
    user = os.environ["PYTEST_CURRENT_TEST"].split("::")[0]
    owner = names / name
    if not owner.exists():
        owner.write_text(user)
    assert owner.read_text() == user, f"{owner.read_text()} and {user} both name a stack {name!r}"
