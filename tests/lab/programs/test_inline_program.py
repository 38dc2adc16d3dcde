"""An inline Automation API program, all of whose runs share the caller's process."""

import json
import subprocess
import sys
import sysconfig

from tests.support import ROOT

PREVIEW = """
import json, sys
stack = select(sys.argv[1])
settings = {"adminCidrs": "127.0.0.0/8", "cilium": json.dumps({"chart": sys.argv[2]})}
stack.set_all_config({key: automation.ConfigValue(value) for key, value in settings.items()})
assert stack.preview().change_summary["create"]
"""


def test_one_process_previews_creates_and_destroys_a_cluster(new_stack, tmp_path):
    stack = new_stack("inline", controlPlanes=1, workers=0)

    process = subprocess.run(
        [sys.executable, "-m", "tests.lab.helpers.inline_program", stack.project, stack.name],
        cwd=tmp_path,
        env={**stack.env, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=900,
    )

    assert process.returncode == 0, process.stderr
    results = json.loads(process.stdout.splitlines()[-1])
    created = results["up"]["create"]
    assert results["preview"] == {"create": created}
    assert results["second up"] == {"same": created}
    assert "controlPlanes: 2" in results["error"]
    assert "Traceback" not in results["error"]
    assert results["destroy"] == {"delete": created}
    assert results["is process unchanged"]
    assert stack.cloud_objects() == {}


def test_without_a_project_the_error_and_the_manual_say_how_to_find_the_plugin(lab, tmp_path):
    manual = (ROOT / "docs" / "project.md").read_text().partition("## Automation API")[2]
    recipe = manual.split("```")[1].removeprefix("python")
    path = [
        directory
        for directory in lab.env()["PATH"].split(":")
        if not directory.startswith(sys.prefix)
    ]

    def preview(program, name):
        return subprocess.run(
            [sys.executable, "-c", program + PREVIEW, name, ROOT / "lab" / "charts" / "cilium"],
            cwd=tmp_path,
            env={**lab.env(), "PATH": ":".join(path)},
            capture_output=True,
            text=True,
        )

    failed = preview(recipe.replace('env_vars={"PATH": path}', ""), "lost")
    succeeded = preview(recipe, "found")

    assert f"add {sysconfig.get_path('scripts')} to PATH" in failed.stderr
    assert succeeded.returncode == 0, succeeded.stderr
