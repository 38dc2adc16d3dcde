"""Common setup of tests/ and lab/tests: network isolation, file order and the summary."""

import gc
import os
import signal
import socket
import sys
from collections.abc import Generator
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings

from tests.support import ROOT
from tests.support.soak import SOAK
from tests.support.summary import Summary

# A background job ignores SIGINT. Restore the handler, or the processes that tests interrupt would
# inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Collecting the tests creates many objects and little garbage.
gc.set_threshold(100_000)


def _stays_lazy(importer: str | None, imported: str, _names: object) -> bool:
    """A lazy name that is first used while a test has replaced it would keep the replacement."""
    layers = tuple(f"oxide_components.{name}" for name in ("cluster", "components", "provider"))
    return not (str(importer).startswith(layers) and imported.startswith("oxide_components."))


sys.set_lazy_imports_filter(_stays_lazy)

# After `make env`, code that reads settings would query that lab, and hang if it has stopped.
for _name in ("HCLOUD_TOKEN", "HCLOUD_ENDPOINT"):
    os.environ.pop(_name, None)

# On GitHub's runners, Oxide would refuse the upgrades of tests, which have no bucket.
os.environ.pop("RUNNER_ENVIRONMENT", None)

# Tests run the suggested commands in bash.
os.environ["SHELL"] = "/bin/bash"

# Show the compared values when an assertion in a helper of tests/lab fails.
pytest.register_assert_rewrite("tests.lab")

# Property tests use fixed examples, except in a soak. They have no deadline: machines can be busy.
settings.register_profile(
    "oxide",
    max_examples=3000 if SOAK else 100,
    deadline=None,
    derandomize=not SOAK,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("oxide")

_real_getaddrinfo = socket.getaddrinfo


def _resolve_loopback_only(host: Any, *args: Any, **options: Any) -> Any:
    """
    Resolve only loopback hosts, so that a test's fake token is never sent to the real Hetzner.
    """
    if host not in (None, "", "localhost", "::1") and not str(host).startswith("127."):
        raise socket.gaierror(socket.EAI_NONAME, f"tests may only connect to loopback, not {host}")
    return _real_getaddrinfo(host, *args, **options)


socket.getaddrinfo = _resolve_loopback_only


SLOWEST_FILES = """
    test_plan_agreement soak_unreachable_cluster soak_verify
    soak_acceptance soak_rollouts soak_killed_talos_upgrade soak_killed_engine test_upgrades
    test_node_removal test_restore test_manual_changes test_day_two test_autoscaler test_addons
    test_languages test_quick_start test_released_clusters test_joined_pools test_composed_cluster
    test_output_arguments test_two_hetzner_projects test_rolling_updates test_ci_jobs
    test_load_balancer test_targeted_updates test_destroy test_setting_combinations
    test_lives test_rollbacks test_go test_ca_rotation test_private_nodes test_existing_program
    test_images test_interruptions test_killed_engine test_new_project
"""
"""Files that take minutes, the longest first."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--summary", action="store_true", help="print which tools were real, and a total"
    )


def pytest_configure(config: pytest.Config) -> None:
    # Workers of pytest-xdist report to the main process.
    if config.getoption("summary") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Summary())


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Sort the files and leave the tests of each in their order: they may build on each other."""
    items.sort(key=lambda item: _rank(item.path))
    for item in items:
        item.add_marker(pytest.mark.timeout(_time_limit(item.path)))


@pytest.fixture(autouse=True)
def _own_garbage() -> Generator[None]:
    """Collect a test's garbage, so that its ResourceWarning fails that test and not a later one."""
    yield
    gc.collect(1)


@cache
def _time_limit(file: Path) -> int:
    """Seconds for a test and its fixtures. It ends a test that hangs, and says nothing of speed."""
    if SOAK or file.is_relative_to(ROOT / "tests" / "lab" / "soak"):
        return 4 * 3600
    return 600 if file.is_relative_to(ROOT / "tests" / "unit") else 2400


@cache
def _rank(file: Path) -> tuple[int, int]:
    names = SLOWEST_FILES.split()
    position = names.index(file.stem) if file.stem in names else len(names)
    # Then the rest of the lab; all others take seconds.
    return position, ROOT / "tests" / "lab" not in file.parents
