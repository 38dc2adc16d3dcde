"""An inline Automation API program, all of whose runs share the caller's process."""

import json
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_one_process_runs_a_clusters_whole_life(new_stack, tmp_path):
    stack = new_stack("inline", controlPlanes=1, workers=0)

    done = subprocess.run(
        [sys.executable, "-m", "tests.lab.inline_program", stack.project, stack.name],
        cwd=tmp_path,
        env={**stack.env, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=900,
    )

    assert done.returncode == 0, done.stderr
    results = json.loads(done.stdout.splitlines()[-1])
    created = results["up"]["create"]
    assert results["preview"] == {"create": created}
    assert results["second up"] == {"same": created}
    assert "controlPlanes: 2" in results["error"]
    assert "Traceback" not in results["error"]
    assert results["destroy"] == {"delete": created}
    assert results["is process unchanged"]
    assert stack.cloud_objects() == {}
