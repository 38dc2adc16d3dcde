"""Two processes that work on one cluster."""

import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import nullcontext
from typing import IO

import pytest

from oxide_components.cluster import access as cluster_access
from oxide_components.cluster.access import ClusterAccess
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.process import lock
from oxide_components.errors import OxideError

# All test runs on this machine share the directory of the locks.
TESTED, OTHER = (f"{name} by {os.getpid()}" for name in ("tested", "other"))

HOLD = f"""
from oxide_components.common.process.lock import cluster_lock
with cluster_lock("{TESTED}"):
    print("held", flush=True)
    input()
"""


@pytest.fixture
def holder() -> Iterator[IO[str]]:
    """Another process that has the lock until it reads a line from this stream."""
    command = [sys.executable, "-c", HOLD]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stdout.readline() == "held\n"
        yield process.stdin
        process.kill()


def test_the_lock_waits_for_another_process_and_is_reentrant(holder: IO[str]) -> None:
    ended = threading.Event()

    def end() -> None:
        ended.set()
        print(file=holder, flush=True)

    with lock.cluster_lock(OTHER):
        threading.Timer(0.5, end).start()
        with lock.cluster_lock(TESTED), lock.cluster_lock(TESTED):
            assert ended.is_set()


def test_waiting_for_one_clusters_lock_does_not_block_another_cluster(holder: IO[str]) -> None:
    waits = threading.Event()
    ended = threading.Event()

    def wait() -> None:
        with lock.cluster_lock(TESTED):
            pass

    def work() -> None:
        with lock.cluster_lock(OTHER):
            waits.wait()
        ended.set()

    threads = [threading.Thread(target=target) for target in (work, wait)]
    for thread in threads:
        thread.start()
    # Use a delay: there is no signal that the second thread has started to wait for the other
    # process.
    threading.Timer(0.3, waits.set).start()
    try:
        assert ended.wait(timeout=5)
    finally:
        print(file=holder, flush=True)
        for thread in threads:
            thread.join()


@pytest.mark.usefixtures("holder")
def test_a_lock_that_is_never_released_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lock, "LOCK_TIMEOUT", 0.0)
    with pytest.raises(OxideError, match="process on this machine may be stuck"):  # noqa: SIM117
        with lock.cluster_lock(TESTED):
            pass


@pytest.mark.parametrize(
    ("addresses", "authorities", "locks"),
    [
        (("10.0.0.11", "10.0.0.11"), ("a", "b"), 2),
        (("10.0.0.11", "10.0.0.11"), ("a", "a"), 1),
        (("192.0.2.1", "192.0.2.2"), ("a", "a"), 2),
        # Releases that lock by address only also wait for this lock.
        (("192.0.2.1", "192.0.2.1"), ("a", "b"), 1),
    ],
)
def test_clusters_of_one_name_in_two_networks_do_not_wait_for_each_other(
    addresses: tuple[str, str],
    authorities: tuple[str, str],
    locks: int,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    keys: set[str] = set()
    monkeypatch.setattr(cluster_access, "cluster_lock", lambda key: nullcontext(keys.add(key)))
    monkeypatch.setattr(cluster_access, "Talosctl", nullcontext)
    for address, authority in zip(addresses, authorities, strict=True):
        endpoint = Endpoint(name="prod-cp-1", private_address="10.0.0.11", public_address=address)
        talosconfig = f"contexts:\n  prod:\n    ca: {authority}\n"
        access = ClusterAccess(
            cluster_name="prod", control_planes=[endpoint], talosconfig=talosconfig
        )
        with access.locked():
            pass

    assert len(keys) == locks


OVERLAP = f"""
import os, threading, time
from oxide_components.common.process.lock import cluster_lock

def change_nodes():
    while True:
        with cluster_lock("{TESTED}"):
            os.write(1, b".")
            time.sleep(0.2)
            with cluster_lock("{TESTED}"):
                pass

for _ in range(2):
    threading.Thread(target=change_nodes).start()
    time.sleep(0.1)
"""


def test_overlapping_threads_do_not_starve_a_waiting_process(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(lock, "LOCK_TIMEOUT", 10.0)
    with subprocess.Popen([sys.executable, "-c", OVERLAP], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.read(4) == b"...."
            with lock.cluster_lock(TESTED):
                assert process.poll() is None
        finally:
            process.kill()


def test_a_lock_holders_heartbeat_prevents_the_timeout(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(lock, "LOCK_TIMEOUT", 0.5)
    wait_loop = "for _ in range(15): time.sleep(0.1); keep_others_waiting()"
    script = f"import time; from {lock.__name__} import keep_others_waiting{HOLD}"
    command = [sys.executable, "-c", script.replace("input()", wait_loop)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"held\n"
        with lock.cluster_lock(TESTED):
            assert process.wait(timeout=10) == 0
