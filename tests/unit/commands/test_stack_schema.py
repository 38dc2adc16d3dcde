"""`oxide schema`. tests/repo/test_documented_stacks.py validates the manual's stack files."""

import json
from typing import Any

import pytest
import yaml
from jsonschema import Draft7Validator

from oxide_components.commands.__main__ import main
from oxide_components.settings.schema.settings import Settings
from scripts.settings_reference import declared_settings
from tests.support.stack_files import SCHEMA, schema_errors, stack_file

SECRET = {"secure": "v1:abc"}


def _printed(capsys) -> dict[str, Any]:
    assert main(["schema"]) == 0
    return json.loads(capsys.readouterr().out)


def test_the_schema_is_valid_and_has_descriptions_defaults_and_choices():
    Draft7Validator.check_schema(SCHEMA)
    encryption = SCHEMA["definitions"]["CiliumSettings"]["properties"]["encryption"]

    assert encryption["description"].startswith("Encryption of pod traffic")
    assert SCHEMA["definitions"]["CiliumSettings"]["properties"]["hubble"]["default"] == "metrics"
    assert encryption["anyOf"][0]["enum"] == ["none", "wireguard", "ipsec"]
    assert SCHEMA["definitions"]["podCidr"]["default"] == "10.0.16.0/20"
    assert "default" not in SCHEMA["definitions"]["talosVersion"]


def test_each_setting_may_be_a_secret_or_empty_and_is_flagged_if_misspelt():
    for path, _, _ in declared_settings(Settings):
        assert (
            schema_errors(SCHEMA, stack_file(path, SECRET))
            == schema_errors(SCHEMA, stack_file(path, None))
            == []
        )
        assert schema_errors(SCHEMA, stack_file(f"{path}x", "1")), path


@pytest.mark.parametrize(
    "text",
    [
        "",
        "config:",
        "{secretsprovider: 'awskms://x', encryptedkey: x, encryptionsalt: x}",
        "environment: [hetzner/prod]",
        "environment: {imports: [hetzner/prod]}",
        "{shared: &pool {count: 1}, config: {'prod:workerPools': [{<<: *pool, name: a}]}}",
        "config: {'hcloud:token': {secure: x}, 'app:workers': many, 'production:x': 1}",
        "config: {'pulumi:tags': {a: b}, workers: 3}",
        "config: {'prod:workers': '3', 'prod:deletionProtection': 'false'}",
        """config: {'prod:talos': '{"diskEncryption": true}', 'prod:adminCidrs': '["current"]'}""",
        "config: {'prod:talos': {patches: {all: [{machine: {}}, {secure: x}]}}}",
        "config: {'prod:workerPools': [{secure: x}, {labels: {a: {secure: x}}}]}",
        "config: {'prod:cilium': {values: {any: {thing: [1]}}}, 'prod:location': ber1}",
    ],
)
def test_the_schema_accepts_a_correct_stack_file(text):
    assert schema_errors(SCHEMA, yaml.safe_load(text)) == []


@pytest.mark.parametrize(
    "text",
    [
        "prod:workers: 3",
        "config: {wokers: 3}",
        "config: {'prod:talos.diskEncryption': 'true'}",
        "config: {'prod:workerPools': {name: a, cuont: 1}}",
        "config: {'prod:workerPools': {a: {cuont: 1}}}",
        "config: {'prod:talos': {secure: x, imge: 1}}",
    ],
)
def test_the_schema_flags_a_misplaced_or_misspelt_key(text):
    assert schema_errors(SCHEMA, yaml.safe_load(text))


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("cilium.encryption", "wiregard"),
        ("cilium.encryption", True),
        ("cilium.routingMode", False),
        ("location", "mars"),
        ("controlPlaneLocations", ["nbg1", "mars"]),
        ("addons.csi", "maybe"),
        ("addons.csi.defaultStorageClass", "fast"),
        ("workerPools[].taints[].effect", "Never"),
        ("firewall.rules[].direction", "up"),
        ("deleteVolumes", "maybe"),
        ("workers", "three"),
        ("controlPlanes", 11),
        ("clusterName", {"name": "prod"}),
    ],
)
def test_the_schema_flags_a_wrong_value(path, value):
    assert schema_errors(SCHEMA, stack_file(path, value))


@pytest.mark.parametrize("name", ["Pulumi.yaml", "Pulumi.yml"])
def test_the_project_file_gives_the_prefix_and_the_programs_own_keys(
    name, tmp_path, monkeypatch, capsys
):
    declared = "{volumeSize: {type: integer}, 'my.app:zone': x, addons.csi: true, 'aws:region': x}"
    (tmp_path / name).write_text(f"name: my.app\nconfig: {declared}\n")
    (tmp_path / "below").mkdir()
    monkeypatch.chdir(tmp_path / "below")
    monkeypatch.setenv("PATH", "")

    schema = _printed(capsys)

    own = {"my.app:volumeSize": 10, "my.app:zone": "a", "my.app:workers": 3, "my-app:x": 1}
    assert schema_errors(schema, {"config": own}) == []
    assert schema_errors(schema, {"config": {"my.app:volumeSise": 10}})
    assert schema_errors(schema, {"config": {"my.app:addons": {"cis": True}}})


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "has no Pulumi.yaml; run this command in a project"),
        (b"name: [", "is not valid YAML"),
        (b"\xff\x00", "is not valid YAML"),
        (b"", "does not name the project"),
        (b"- name", "does not name the project"),
        (b"name: {a: b}", "does not name the project"),
    ],
)
def test_schema_prints_one_error_without_a_usable_project(
    content, message, tmp_path, monkeypatch, capsys
):
    if content is not None:
        (tmp_path / "Pulumi.yaml").write_bytes(content)
    monkeypatch.chdir(tmp_path)

    assert main(["schema"]) == 1

    printed, error = capsys.readouterr()
    assert (printed, error.count("\n")) == ("", 1)
    assert message in error
