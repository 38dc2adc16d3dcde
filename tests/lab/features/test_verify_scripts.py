"""The scripts of `oxide verify` in a real BusyBox, in a network namespace with only a loopback."""

import shlex
import shutil
import subprocess
from pathlib import Path

from lab import paths
from oxide_components.commands.verify import scripts
from tests.lab.helpers.real_nodes import needs_real_nodes

pytestmark = needs_real_nodes

HOST = "127.0.0.1"
SILENT = 8081
CLOSED = 8082


def _run(root: Path, *commands: str) -> str:
    """Run commands as a pod would, and return the termination message."""
    for folder in ("bin", "data", "dev", "proc", "tmp"):
        (root / folder).mkdir()
    shutil.copy(paths.REAL_NODES / "tools/usr/bin/busybox", root / "bin/sh")
    (root / "dev/null").touch()
    isolated = ["unshare", "--net", "--pid", "--kill-child", f"--root={root}", "--mount-proc=/proc"]
    script = "\n".join(["ip link set lo up", *commands, "exit"])
    subprocess.run([*isolated, "/bin/sh", "-c", script], check=True, timeout=60)
    return (root / "dev/termination-log").read_text()


def test_the_probes_distinguish_a_response_a_timeout_and_a_closed_port(tmp_path: Path) -> None:
    chains = [
        [scripts.small("peer", HOST), scripts.large("large.peer", HOST)],
        [scripts.small("closed", HOST, CLOSED), scripts.large("not-run", HOST)],
        [scripts.egress("egress", HOST, scripts.PORT)],
        [scripts.egress("no-egress", HOST, CLOSED)],
        [scripts.metadata("open", f"{HOST}:{scripts.PORT}")],
        [scripts.metadata("dropped", f"{HOST}:{SILENT}")],
        [scripts.metadata("rejected", f"{HOST}:{CLOSED}")],
    ]
    probes = scripts.answers(
        _run(
            tmp_path,
            f"sh -c {shlex.quote(scripts.SERVE)} &",
            f"nc -ll -p {SILENT} -e sleep 30 &",
            f"sh -c {shlex.quote(scripts.probing(chains))}",
        )
    )

    assert [name for name, answer in sorted(probes.items()) if not answer.code] == [
        "egress",
        "large.peer",
        "peer",
    ]
    assert "not-run" not in probes
    assert probes["large.peer"].line.startswith(scripts.checksum())
    assert probes["no-egress"].code == 1
    assert "server returned error" in probes["open"].line
    assert probes["dropped"].is_timeout
    assert "can't connect" in probes["rejected"].line


def test_a_volume_is_read_as_it_was_written(tmp_path: Path) -> None:
    assert _run(tmp_path, scripts.WRITE, scripts.READ).startswith(scripts.checksum())
