"""
Sends Oxide's talosctl commands to emulated and real nodes in the same situations.

Both must return the same exit code and the same form of output, or both must time out.
lab/README.md lists the remaining differences. The tests build on each other.
"""

import re
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.lab.helpers.node_lab import Cluster, NodeLab, eventually
from tests.lab.helpers.real_nodes import cgroups, needs_real_nodes
from tests.lab.helpers.small_cluster import CP, IDS, NAMES, WORKER, bootstrap, put, running

pytestmark = needs_real_nodes

Both = list[tuple[NodeLab, Cluster]]

SECOND = "10.0.0.12"
SECOND_ID = 1003

QUERY_TIMEOUT = 20
"""Oxide's timeout for a query, in seconds."""

NODE_COMMANDS = (
    *("version", "read /proc/sys/kernel/random/boot_id", "get machineconfig v1alpha1"),
    *("get extensions", "service kubelet", "service nothing", "list /var/lib/nothing"),
)
ETCD_COMMANDS = (
    *("service etcd", "list /var/lib/etcd", "etcd members", "etcd status", "etcd snapshot etcd.db"),
    *("etcd downgrade validate 3.5", "etcd downgrade cancel", "etcd remove-member 1"),
)


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Both]:
    """A control plane and a worker of each kind, before their bootstrap."""
    with ExitStack() as labs:
        clusters = []
        for kind in ("emulated", "real"):
            lab = labs.enter_context(contextmanager(running)(tmp_path_factory, kind))
            cluster = Cluster(tmp_path_factory.mktemp(kind), lab.public(IDS[CP]))
            put(lab, cluster)
            clusters.append((lab, cluster))
        yield clusters


def response(cluster: Cluster, node: str, command: str) -> str:
    """The exit code, and talosctl's output with numbers masked."""
    try:
        result = subprocess.run(
            [cluster.binary("talosctl"), "--talosconfig=talosconfig", "-n", node, *command.split()],
            cwd=cluster.directory,
            capture_output=True,
            text=True,
            timeout=QUERY_TIMEOUT,
        )
    except subprocess.TimeoutExpired:
        return "no answer"
    # A service's events differ from run to run.
    text = result.stdout.partition("\nEVENTS")[0] + result.stderr
    text = re.sub(r"[\w+/=]{100,}|\b[0-9a-f]{8}-[0-9a-f-]{27}\b|\b[0-9a-f]{6,}\b", "0", text)
    text = re.sub(r"\d+(\.\d+)*( [kM]B)?", "0", text)
    # The error for a powered-off server depends on the network.
    text = re.sub(r'(Error while dialing)[^"]*', r"\1", text)
    return f"{result.returncode}: " + re.sub(r"[ \t-]+", " ", text)


def differences(both: Both, node: str, *commands: str) -> dict[str, list[str]]:
    """The emulated and real responses that differ. Commands run concurrently, because many hang."""
    with ThreadPoolExecutor(2 * len(commands)) as threads:
        futures = {
            command: [threads.submit(response, c, node, command) for _, c in both]
            for command in commands
        }
    responses = {command: [future.result() for future in pair] for command, pair in futures.items()}
    return {command: pair for command, pair in responses.items() if pair[0] != pair[1]}


def assert_same_responses(both: Both, node: str, *commands: str) -> None:
    """Retry until the responses match: the two kinds of nodes reach a state at different times."""
    differing = commands

    def same() -> bool:
        nonlocal differing
        differing = differences(both, node, *differing)
        assert not differing, differing
        return True

    eventually("the same answers", same)


def test_emulator_matches_talos_before_bootstrap(both: Both) -> None:
    assert_same_responses(
        both,
        CP,
        *NODE_COMMANDS,
        *ETCD_COMMANDS,
        "kubeconfig -",
        "get staticpods",
        "logs etcd --tail=100",
    )


def test_emulator_matches_talos_in_a_running_cluster(both: Both) -> None:
    for _, cluster in both:
        bootstrap(cluster)

    assert_same_responses(
        both,
        CP,
        *NODE_COMMANDS,
        *ETCD_COMMANDS,
        "kubeconfig -",
        "get staticpods",
        "get nodename",
        "etcd alarm list",
        "bootstrap",
    )
    assert_same_responses(both, CP, "bootstrap --recover-from=etcd.db", "etcd leave")
    assert_same_responses(both, WORKER, *NODE_COMMANDS, *ETCD_COMMANDS, "kubeconfig -", "bootstrap")


def test_emulator_matches_talos_on_valid_and_invalid_configs(both: Both) -> None:
    for _, cluster in both:
        files = {
            "good": cluster.config("worker", NAMES[WORKER]),
            "label": cluster.config(
                "worker", NAMES[WORKER], {"machine": {"nodeLabels": {"a b": "c"}}}
            ),
            "empty": "machine: {}\n",
            "unknown": "version: v1alpha1\nmachine:\n  type: worker\n  nothing: 1\n",
        }
        for name, text in files.items():
            (cluster.directory / name).write_text(text)

    for mode in ("staged", "no-reboot"):
        assert_same_responses(
            both, WORKER, *(f"apply-config --mode={mode} --file={name}" for name in files)
        )


def test_emulator_matches_talos_on_a_missing_installer_image(both: Both) -> None:
    assert not differences(
        both, WORKER, "upgrade --image=registry.invalid/installer/none:v1.14.8 --no-reboot"
    )


def test_emulator_matches_talos_on_a_kubelet_restart(both: Both) -> None:
    assert_same_responses(both, WORKER, "service kubelet start")
    assert_same_responses(both, WORKER, "service kubelet restart")


def test_emulator_matches_talos_on_a_worker_reset(both: Both) -> None:
    wipe = "--system-labels-to-wipe=STATE --system-labels-to-wipe=EPHEMERAL"
    assert not differences(
        both, WORKER, f"reset --graceful=false --reboot=false {wipe} --wait=false"
    )
    eventually(
        "both are off", lambda: all(lab.status(IDS[WORKER])["power"] == "off" for lab, _ in both)
    )

    assert_same_responses(both, WORKER, "version", "service kubelet")


def wait_for_two_voters(both: Both) -> None:
    for _, cluster in both:
        eventually(
            "two votes", lambda c=cluster: response(c, SECOND, "etcd members").count("false") == 2
        )


def test_emulator_matches_talos_after_quorum_loss(both: Both) -> None:
    for lab, cluster in both:
        lab.put(SECOND_ID, "demo-cp-2", SECOND, cluster.config("controlplane", "demo-cp-2"))
    wait_for_two_voters(both)
    for lab, cluster in both:
        lab.call("POST", f"/servers/{SECOND_ID}/actions/poweroff")
        eventually("no leader", lambda c=cluster: "no leader" in response(c, CP, "etcd status"))

    assert_same_responses(both, CP, *ETCD_COMMANDS)


def test_emulator_matches_talos_after_a_member_leaves_etcd(both: Both) -> None:
    for lab, _ in both:
        lab.call("POST", f"/servers/{SECOND_ID}/actions/poweron")
    wait_for_two_voters(both)

    assert not differences(both, SECOND, "etcd leave")
    assert_same_responses(both, SECOND, *ETCD_COMMANDS, "etcd leave")
    assert_same_responses(both, CP, "etcd members")


def test_emulator_matches_talos_on_a_reboot(both: Both) -> None:
    assert not differences(both, SECOND, "reboot --wait=false")


def test_a_killed_lab_is_cleaned_up_by_the_next_start_and_stop(both: Both) -> None:
    lab, _ = both[1]
    assert cgroups(lab.directory)
    lab.stop(signal.SIGKILL)
    lab.start()
    lab.stop()

    # A cgroup is removed after its last process exits, and so are its namespaces unless they are
    # mounted.
    assert cgroups(lab.directory) == []
    assert lab.children() == []
    assert str(lab.directory) not in Path("/proc/self/mountinfo").read_text()
