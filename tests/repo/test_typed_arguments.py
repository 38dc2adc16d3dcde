"""Type checkers know the arguments of the components."""

import re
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


def test_the_generated_argument_types_are_up_to_date() -> None:
    written = typed_arguments.MODULE.read_text()
    assert typed_arguments.typed_arguments() == written, (
        "run `.venv/bin/python -m scripts.settings_reference`"
    )


def test_typed_dicts_expose_their_required_keys_at_runtime() -> None:
    assert (ClusterDict.__required_keys__, WorkerPoolDict.__required_keys__) == (set(), {"name"})


def test_a_wrong_name_and_a_wrong_value_fail_in_a_type_checker(tmp_path: Path) -> None:
    program = tmp_path / "program.py"
    program.write_text(PROGRAM)

    # With the project's options and cache, so that it is quick after `make lint`.
    report, _, _ = api.run([str(program)])

    error_lines = [line.split(":")[1] for line in report.splitlines() if ": error: " in line]
    lines = PROGRAM.splitlines()
    assert [lines[int(number) - 1].split(":")[0] for number in error_lines] == [
        "name",
        "value",
        "missing",
        "choice",
    ]


MISSPELLED = """
import pulumi
import oxide_components as oxide

text, plane = pulumi.Output.from_input("x"), oxide.ControlPlane.__new__(oxide.ControlPlane)
oxide.Cluster("c", oxide.load_config())
oxide.Cluster("c", {"admin_cidrs": [text], "network": {"id": text}, "talos": {"patches": {"all": [text]}}})
oxide.WorkerPool("w", {"join": plane.join, "count": 1, "taints": ["a=b:NoSchedule"], "labels": {"a": text}})
oxide.Cluster("c", {"wrokers": 3})
oxide.Cluster("c", {"cilium": {"huble": "ui"}})
oxide.Cluster("c", {"worker_pools": [{"name": "a", "cuont": 1}]})
oxide.Network("n", {"cird": "10.0.0.0/16"})
oxide.Firewall("f", {"admin_cirds": []})
oxide.Image("i", {"extentions": []})
oxide.TalosSecrets("s", {"secret_file": "x"})
oxide.ControlPlane("p", {"talos": {"pathces": {}}})
oxide.WorkerPool("w", {"control_plane": plane, "lables": {}})
oxide.CiliumRelease("c", {"control_plane": plane, "vaules": {}})
oxide.Image("i", {"talos_version": text})
"""


def test_mypy_reports_misspelled_keys_and_an_output_for_a_plain_argument(
    tmp_path: Path,
) -> None:
    program = tmp_path / "misspelled.py"
    program.write_text(MISSPELLED)

    report, _, _ = api.run([str(program)])

    assert re.findall(r'error: .*?(?:Extra key|TypedDict item) "(\w+)"', report) == [
        *("wrokers", "huble", "cuont", "cird", "admin_cirds", "extentions", "secret_file"),
        *("pathces", "lables", "vaules", "talos_version"),
    ]
    # The first calls are correct.
    assert not re.search(r"misspelled.py:[1-8]: error", report), report


KEYWORDS = """
import oxide_components as oxide

secrets, firewall = oxide.TalosSecrets("s"), oxide.Firewall("f", admin_cidrs=["203.0.113.7"])
plane = oxide.ControlPlane("p", secrets=secrets, firewall=firewall, count=3, talos_version="v1.14.8")
oxide.WorkerPool("w", control_plane=plane, count=2, name="other")
oxide.WorkerPool(name="w", args={"control_plane": plane, "count": 2})
oxide.CiliumRelease("c", control_plane=plane, opts=None)
oxide.Cluster("c", workers=3, cilium={"hubble": "ui"})
oxide.Cluster("c", wrokers=3)  # wrong
oxide.Cluster("c", workers="3")  # wrong
oxide.Cluster("c", cilium={"huble": "ui"})  # wrong
oxide.Network("n", cird="10.0.0.0/16")  # wrong
oxide.Firewall("f", admin_cirds=[])  # wrong
oxide.Image("i", extentions=[])  # wrong
oxide.TalosSecrets("s", secret_file="x")  # wrong
oxide.ControlPlane("p", secrets=firewall)  # wrong
oxide.ControlPlane("p", {"count": 3})  # wrong
oxide.WorkerPool("w", control_plane=plane, lables={})  # wrong
oxide.CiliumRelease("c", control_plane=plane, vaules={})  # wrong
"""


def test_mypy_rejects_exactly_the_wrong_keywords(tmp_path: Path) -> None:
    program = tmp_path / "keywords.py"
    program.write_text(KEYWORDS)

    report, _, _ = api.run([str(program)])

    rejected = {int(number) for number in re.findall(r"keywords.py:(\d+): error", report)}
    lines = enumerate(KEYWORDS.splitlines(), start=1)
    assert rejected == {number for number, line in lines if line.endswith("# wrong")}, report
