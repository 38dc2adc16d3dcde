"""
Values in a stack's file that Pulumi drops or changes. test_printed_commands.py uses real Pulumi.
"""

import json
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pulumi
import pytest

from oxide_components.common.formats import go_yaml
from oxide_components.errors import ONLY_NEW, ConfigError
from oxide_components.settings.catalogue import Hetzner
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.parsing.misplaced_keys import misplaced_keys
from oxide_components.settings.parsing.stack_file import StackFile
from tests.support.catalogue import OFFERS

Load = Callable[..., tuple[str, ...]]


@pytest.fixture
def messages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Load]:
    """
    Problems or warnings of the stack `staging` of the project `prod`, from the text of its file.
    """
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("HCLOUD_TOKEN", raising=False)
    monkeypatch.setattr(pulumi, "get_stack", lambda: "staging")
    monkeypatch.setattr(pulumi, "get_project", lambda: "prod")
    monkeypatch.setattr(pulumi, "get_root_directory", lambda: str(tmp_path))

    def load(text: str, *secrets: str, file: str = "Pulumi.staging.yaml") -> tuple[str, ...]:
        Path(file).write_bytes(text.encode())
        config = {
            key if ":" in key else f"prod:{key}": value
            if isinstance(value, str)
            else json.dumps(value)
            for key, value in (go_yaml.load(text).get("config") or {}).items()
        }
        project = Path("Pulumi.yaml")
        declared = go_yaml.load(project.read_text()).get("config", {}) if project.exists() else {}
        for key, declaration in declared.items():
            config.setdefault(f"prod:{key}", str(declaration["default"]))
        pulumi.runtime.set_all_config(config, list(secrets))
        try:
            return tuple(
                f"warning: {warning}"
                for warning in ClusterConfig.load(pulumi.Config("prod")).warnings
            )
        except ConfigError as error:
            return error.problems

    yield load
    pulumi.runtime.set_all_config({}, [])


@pytest.mark.parametrize(
    ("text", "prefix", "fix"),
    [
        (
            "config: {staging:workers: 5}",
            "staging:workers: 5 is ignored",
            "`pulumi config rm staging:workers`, then `pulumi config set workers 5`",
        ),
        ("config: {Prod:workers: 5}", "Prod:workers: 5 is ignored", "rename it to prod:workers"),
        ("config: {hcloud:location: fsn1}", "hcloud:location: fsn1 is", "set location fsn1`"),
        ("config: {staging:addons: {csi: true}}", "staging:addons: a value", "to prod:addons"),
        (
            "config: {cilium:hubble: ui}",
            "warning: cilium:hubble: a value",
            "move it under prod:cilium",
        ),
        ("config: {}\nprod:workers: 5", "prod:workers: a value is ignored", "indent it under"),
        ("\ufeffconfig:\r\nworkers: 5\r\n", "prod:workers: a value is ignored", "indent it under"),
        ("Config: {prod:workers: 5}", "prod:workers: a value is ignored", "indent it under"),
        ("config: {prod:workers: 010}", "prod:workers: 010 is read as the octal", "workers 10`"),
        (
            "config: {prod:workerPools: [{name: a, count: 1, labels: {rack: 007}}]}",
            "prod:workerPools[0].labels.rack: 007 has no quotes, and is read as the number 7",
            "`pulumi config set --path 'workerPools[0].labels.rack' 007`",
        ),
        (
            "config: {workerPools: [{name: a, count: 1, labels: {<<: {release: 1.10}}}]}",
            "prod:workerPools[0].labels.release: 1.10 has no quotes",
            "'workerPools[0].labels.release' 1.10`",
        ),
        (
            "config: {prod:cilium: {values: {image: {tag: 1.20}}}}",
            "warning: prod:cilium.values.image.tag: 1.20 has no quotes, and is read as the number 1.2",
            "`pulumi config set --path 'cilium.values.image.tag' 1.20`",
        ),
        (
            "config: {prod:cilium: {values: {tag: 2026-12-20 00:00:00 +0000 UTC}}}",
            "warning: prod:cilium.values.tag: ",
            "'cilium.values.tag' 2026-12-20`",
        ),
        (
            "config: {prod:addons: 'csi: {values: {a: [1e3]}}'}",
            "warning: prod:addons.csi.values.a[0]: 1e3 has no quotes",
            "put it in quotes",
        ),
        (
            "config: {prod:talos: {patches: {all: [{machine: {nodeLabels: {a: 0x10}}}]}}}",
            "warning: prod:talos.patches.all[0].machine.nodeLabels.a: 0x10 has no quotes",
            "put it in quotes",
        ),
    ],
)
def test_a_value_that_pulumi_ignores_or_converts_is_reported_with_a_fix(
    messages: Load, text: str, prefix: str, fix: str
) -> None:
    (line,) = messages(text)

    assert line.startswith(prefix)
    assert fix in line


@pytest.mark.parametrize(
    "text",
    [
        "config: {app:workers: 5, azure-native:location: a, staging:database: b}",
        "x-defaults: &a {location: fsn1}\nconfig: {prod:workerPools: [{<<: *a, name: a, count: 1}]}",
        "config: {prod:workers: 05, prod:controlPlanes: 3.0}",
        "config: {prod:workerPools: [{name: a, count: 1, labels: {a: 12, b: '007'}}]}",
        "config: {prod:cilium: {values: {a: 0.5, b: '1.20', defaultMode: 0644}}}",
        "config: {prod:talos: {patches: {all: ['machine: {nodeLabels: {a: 007}}']}}}",
        "encryptionsalt: a\nenvironment: [talos]",
    ],
)
def test_an_unambiguous_stack_file_gets_no_message(messages: Load, text: str) -> None:
    assert messages(text) == ()


@pytest.mark.parametrize(
    ("text", "prefix"),
    [
        ("config: {staging:workers: 5}", "staging:workers: 5 is ignored"),
        ("prod:workers: 5", "prod:workers: a value is ignored"),
        ("config: {prod:workers: 5, staging:workers: 6}", "warning: staging:workers: 6 is ignored"),
    ],
)
def test_an_ignored_key_blocks_an_existing_cluster_only_if_it_would_lose_nodes(
    messages: Load, monkeypatch: pytest.MonkeyPatch, text: str, prefix: str
) -> None:
    servers = frozenset(f"staging-worker-{number}" for number in range(1, 6))
    monkeypatch.setenv("HCLOUD_TOKEN", "planted")
    monkeypatch.setattr(Hetzner, "look", lambda *_: replace(OFFERS, servers=servers))

    (line,) = messages(text)

    assert line.startswith(prefix)
    lost = "staging-worker-3, staging-worker-4, staging-worker-5 would be deleted"
    assert (lost in line) != line.startswith("warning")


@pytest.mark.parametrize(
    ("keys", "reported"),
    [
        ("old:location: hel1", ["old:location"]),
        (
            "old:controlPlanes: 1, old:workers: 5, app:workers: 4",
            ["old:controlPlanes", "old:workers"],
        ),
        ("old:talos: {diskEncryption: true}", ["old:talos"]),
        ("old:adminCidrs: [203.0.113.7]", ["old:adminCidrs"]),
        ("azure:location: westeurope, eks:clusterName: a, eks:kubernetesVersion: 1.36.8", []),
        ("gcp:credentials: {type: service_account}, app:network: a, app:api: [a]", []),
    ],
)
def test_any_other_prefix_gets_a_warning_if_its_keys_look_like_settings(
    messages: Load, keys: str, reported: list[str]
) -> None:
    lines = messages(f"config: {{{keys}}}")

    assert sorted(line.split(": ")[:2] for line in lines) == [["warning", key] for key in reported]


def test_a_snippet_of_the_manual_is_rejected_in_a_project_of_another_name() -> None:
    (misplaced,) = misplaced_keys("shop", "live", {"prod:workers": "5"}, (), StackFile())

    assert misplaced.problem.level == ONLY_NEW
    assert "prod:workers: 5 is ignored" in misplaced.problem.text()
    assert "rename it to shop:workers" in misplaced.problem.text()


def test_the_stack_file_is_found_in_stack_config_dir(messages: Load) -> None:
    Path("Pulumi.yaml").write_text("stackConfigDir: stacks")
    Path("stacks").mkdir()

    (line,) = messages("prod:workers: 5", file="stacks/Pulumi.staging.yml")

    assert "outside the config section of Pulumi.staging.yml" in line


def test_a_misplaced_secret_is_not_shown(messages: Load) -> None:
    (line,) = messages("config: {staging:apiHostname: hush.example.com}", "staging:apiHostname")

    assert "hush" not in line


def test_a_plain_patch_keeps_its_messages_beside_a_secret(messages: Load) -> None:
    (line,) = messages("config: {prod:talos: {patches: {all: [{machin: {}}]}}}", "prod:talos")

    assert line.startswith("prod:talos.patches.all[0] machin: ")


@pytest.fixture
def _three_workers(messages: Load, monkeypatch: pytest.MonkeyPatch) -> None:
    servers = frozenset(f"staging-worker-{number}" for number in (1, 2, 3))
    monkeypatch.setenv("HCLOUD_TOKEN", "planted")
    monkeypatch.setattr(Hetzner, "look", lambda *_: replace(OFFERS, servers=servers))


@pytest.mark.usefixtures("_three_workers")
@pytest.mark.parametrize(
    "keys",
    [
        "prod:workers: 2, runners:location: fsn1, runners:workers: 4",
        "bastion:location: fsn1, bastion:serverType: cx23",
        "runners:location: fsn1, runners:workers: 4, runners:image: debian",
        "prod-ci:workers: 4, prod-ci:image: debian",
        "prod:workers: 2, dns:apiHostname: a.example.com",
        "backup:schedule: daily, backup:database: shop",
    ],
)
def test_a_users_own_namespace_does_not_disturb_a_scale_down(messages: Load, keys: str) -> None:
    assert messages(f"config: {{{keys}}}") == ()


@pytest.mark.usefixtures("_three_workers")
@pytest.mark.parametrize("others", ["", ", prod:deleteVolumes: true"])
def test_a_renamed_project_keeps_its_nodes_until_it_has_its_own_count(
    messages: Load, others
) -> None:
    Path("Pulumi.yaml").write_text("config: {workers: {default: 2}}")
    keys = f"old:location: nbg1, old:workers: 3{others}"

    errors = messages(f"config: {{{keys}}}")

    assert all("staging-worker-3 would be deleted" in error for error in errors)
    assert any("if your program reads it, also set prod:workers" in error for error in errors)
    assert messages(f"config: {{{keys}, prod:workers: 2}}") == ()


@pytest.mark.usefixtures("_three_workers")
def test_a_leftover_key_does_not_block_a_scale_down(messages: Load) -> None:
    (line,) = messages("config: {prod:workers: 2, staging:workers: 3}")

    assert line.startswith("warning: staging:workers: 3 is ignored")
