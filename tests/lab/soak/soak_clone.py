"""A clone is a Pulumi project, as README says."""

import re
import shutil

from lab.program import copy_program
from tests.lab.helpers.stacks import Stack, run_shell
from tests.support import ROOT


def test_the_dev_stack_is_created_scaled_and_destroyed(lab, tmp_path):
    copy_program(tmp_path)
    shutil.copy(ROOT / "Pulumi.dev.yaml", tmp_path)
    stack = Stack(lab, tmp_path, "dev")
    init, set_token, up = re.findall(r"(?m)^#   (.*)", (ROOT / "Pulumi.dev.yaml").read_text())

    def run(command, answer=""):
        process = run_shell(lab, tmp_path, command, answer)
        assert process.returncode == 0, process.stdout

    run(init)
    run(set_token, lab.token)
    stack.set_all({"adminCidrs[0]": "127.0.0.0/8", "cilium.chart": "./lab/charts/cilium"})
    run(up)
    assert stack.consistent_nodes() == ["dev-cp-1", "dev-worker-1"]

    run("pulumi config set workers 5 && pulumi up")
    assert len(stack.consistent_nodes()) == 6

    run("pulumi destroy && pulumi stack rm")
    assert stack.cloud_objects() == {}
