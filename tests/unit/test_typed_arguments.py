"""Type checkers know the arguments of `Cluster`."""

from pathlib import Path

from mypy import api

from oxide_components import ClusterDict, WorkerPoolDict
from scripts import typed_arguments

PROGRAM = """
from oxide_components import ClusterDict, WorkerPoolDict

pools: list[WorkerPoolDict] = [{"name": "gpu", "count": 1, "taints": [{"key": "gpu", "effect": "NoSchedule"}]}]
right: ClusterDict = {"workers": 3, "worker_pools": pools, "addons": {"csi": True}, "cilium": {"hubble": "ui"}}
name: ClusterDict = {"wrokers": 3}
value: ClusterDict = {"workers": "three"}
missing: list[WorkerPoolDict] = [{"count": 1}]
choice: ClusterDict = {"cilium": {"hubble": "all"}}
"""


def test_the_types_are_those_of_the_declared_settings() -> None:
    written = typed_arguments.MODULE.read_text()
    assert typed_arguments.typed_arguments() == written, (
        "run `.venv/bin/python -m scripts.settings_reference`"
    )


def test_a_running_program_sees_which_keys_are_required() -> None:
    assert (ClusterDict.__required_keys__, WorkerPoolDict.__required_keys__) == (set(), {"name"})


def test_a_wrong_name_and_a_wrong_value_fail_in_a_type_checker(tmp_path: Path) -> None:
    program = tmp_path / "program.py"
    program.write_text(PROGRAM)

    # With the project's options and cache, so that it is quick after `make lint`.
    said, _, _ = api.run([str(program)])

    wrong = [line.split(":")[1] for line in said.splitlines() if ": error: " in line]
    lines = PROGRAM.splitlines()
    assert [lines[int(number) - 1].split(":")[0] for number in wrong] == [
        "name",
        "value",
        "missing",
        "choice",
    ]
