"""The lab's stack keeps the user's settings; its nodes are shown as a short table."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from lab import nodes_table, paths, stack
from lab.errors import LabError
from lab.instance import Lab


@pytest.fixture
def config_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(paths, "ROOT", tmp_path)
    (tmp_path / "Pulumi.yaml").write_text("name: oxide")
    return tmp_path / "Pulumi.lab.yaml"


class RecordingLab:
    """A fake lab that only records the Pulumi commands."""

    endpoint = "http://127.0.0.1:20160/v1"
    token = "t" * 64
    stack = "lab"
    has_real_nodes = False

    def __init__(self, state_dir: Path) -> None:
        self.state_dir = state_dir
        self.commands: list[tuple[str, ...]] = []

    def has_stack(self, name: str) -> bool:
        return False

    def pulumi(self, *arguments: str) -> None:
        self.commands.append(arguments)


def configured(lab: RecordingLab) -> dict[str, str]:
    """Setting -> value of the last `pulumi config set-all`; empty when there was none."""
    commands = [arguments for arguments in lab.commands if arguments[:2] == ("config", "set-all")]
    values = (
        [argument.split("=", 1)[1] for argument in commands[-1] if "=" in argument]
        if commands
        else []
    )
    return dict(value.split("=", 1) for value in values)


def test_a_new_stack_gets_the_labs_settings(config_file: Path, tmp_path: Path) -> None:
    lab: Any = RecordingLab(tmp_path)

    stack.select(lab)

    settings = configured(lab)
    assert (settings["controlPlanes"], settings["workers"]) == ("3", "2")
    assert settings["hcloud:endpoint"] == lab.endpoint
    assert f"--secret=hcloud:token={lab.token}" in lab.commands[-1]


def test_real_nodes_get_the_real_cilium_chart(config_file: Path, tmp_path: Path) -> None:
    lab: Any = RecordingLab(tmp_path)
    lab.has_real_nodes = True
    for chart in ({}, {"oxide:cilium": {"chart": "./lab/charts/cilium"}}):
        config_file.write_text(yaml.safe_dump({"config": chart}))
        stack.select(lab)

        assert configured(lab)["cilium.chart"] == "./.lab/real/chart"


def test_a_lab_with_emulated_nodes_cannot_switch_to_real_nodes(tmp_path: Path) -> None:
    lab = Lab(tmp_path)
    (tmp_path / "nodes" / "machines" / "1001").mkdir(parents=True)

    with pytest.raises(LabError, match="has emulated nodes"):
        lab.use_real_nodes()


def test_defaults_do_not_overwrite_user_settings(config_file: Path, tmp_path: Path) -> None:
    settings = {
        "oxide:workers": 5,
        "oxide:adminCidrs": ["127.0.0.1/32"],
        "oxide:cilium": {"chart": "cilium"},
    }
    config_file.write_text(yaml.safe_dump({"config": settings}))
    lab: Any = RecordingLab(tmp_path)

    stack.select(lab)

    assert {"workers", "adminCidrs[0]", "cilium.chart"}.isdisjoint(configured(lab))
    assert configured(lab)["clusterName"] == "lab"


def test_the_kubernetes_version_is_read_from_the_stack_file(
    config_file: Path, tmp_path: Path
) -> None:
    lab: Any = RecordingLab(tmp_path)
    assert stack.kubernetes_version(lab) == ""
    config_file.write_text(yaml.safe_dump({"config": {"oxide:kubernetesVersion": "1.35.4"}}))
    assert stack.kubernetes_version(lab) == "1.35.4"


def test_settings_encrypted_for_another_lab_are_dropped(config_file: Path, tmp_path: Path) -> None:
    settings = {"oxide:workers": 5, "hcloud:token": {"secure": "v1:abc"}}
    config_file.write_text(yaml.safe_dump({"encryptionsalt": "v1:x", "config": settings}))
    lab: Any = RecordingLab(tmp_path)

    stack.select(lab)

    assert yaml.safe_load(config_file.read_text()) == {"config": {"oxide:workers": 5}}
    assert "hcloud:token" in configured(lab)


def test_each_instance_has_settings_of_its_own(
    config_file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(paths, "LAB", tmp_path / ".lab")
    monkeypatch.setattr(Lab, "pulumi", lambda *_: None)
    default, first, second = (
        Lab(tmp_path / name) for name in (".lab/state", "one/state", "other/state")
    )
    assert default.stack == "lab"
    assert len({default.stack, first.stack, second.stack}) == 3
    config_file.write_text(yaml.safe_dump({"encryptionsalt": "v1:x", "config": {}}))

    stack.select(first)

    assert "encryptionsalt" in config_file.read_text()


def test_an_instance_keeps_the_name_of_its_existing_stack(tmp_path: Path) -> None:
    stacks = tmp_path / "state" / "pulumi" / ".pulumi" / "stacks" / "oxide"
    stacks.mkdir(parents=True)
    (stacks / "lab.json").touch()

    assert Lab(tmp_path / "state").stack == "lab"


def test_has_stack_ignores_stacks_of_other_projects(tmp_path: Path) -> None:
    stacks = tmp_path / "pulumi" / ".pulumi" / "stacks" / "mine"
    stacks.mkdir(parents=True)
    (stacks / "lab.json").touch()

    assert not Lab(tmp_path).has_stack("lab")


def node(name: str, *, ready: bool, control: bool = False, cordoned: bool = False) -> Any:
    return {
        "metadata": {
            "name": name,
            "labels": {"node-role.kubernetes.io/control-plane": ""} if control else {},
        },
        "spec": {"unschedulable": True} if cordoned else {},
        "status": {
            "nodeInfo": {"kubeletVersion": "v1.35.4", "osImage": "Talos (v1.13.9)"},
            "conditions": [{"type": "Ready", "status": str(ready)}],
            "addresses": [{"type": "InternalIP", "address": "10.0.0.11"}],
        },
    }


def test_nodes_are_listed_control_planes_first() -> None:
    nodes = [
        node("lab-worker-1", ready=False, cordoned=True),
        node("lab-cp-2", ready=True),
        node("lab-cp-1", ready=True, control=True),
    ]

    table = nodes_table.render(nodes, {"lab-cp-2": "control-plane"}).splitlines()

    assert [line.split()[:3] for line in table] == [
        ["NODE", "ROLE", "STATUS"],
        ["lab-cp-1", "control-plane", "Ready"],
        ["lab-cp-2", "control-plane", "Ready"],
        ["lab-worker-1", "worker", "NotReady,"],
    ]
    assert "NotReady, cordoned" in table[3]
