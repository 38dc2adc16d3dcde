"""Messages that quote a setting or another program leave out the credentials in it."""

import pytest
import yaml
from requests import RequestException

from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.talos.config_errors import Rejection
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.addons import gateway_source
from oxide_components.cluster.machine_config import config_validation
from oxide_components.cluster.machine_config.config_masks import Masks
from oxide_components.cluster.rotation.keyring import Keyring
from oxide_components.commands.new import account, dependency
from oxide_components.commands.new import command as new_command
from oxide_components.commands.new.draft import Draft
from oxide_components.commands.new.scripts import Script
from oxide_components.commands.new.validation import examine
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.usage import Parser
from oxide_components.commands.verify import command as verify_command
from oxide_components.errors import ConfigError, OxideError, Problem
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.patches.combined_patches import Document, Patch
from oxide_components.settings.patches.secret_patches import SecretPatch
from oxide_components.settings.patches.translation import pieces_of
from tests.support import ROOT
from tests.support.stack_values import raw

URL = "https://me:planted@example.com"
MASKED_URL = "https://[secret]@example.com"
TOKEN = "planted0" * 8
AGE_KEY = "AGE-SECRET-KEY-1PLANTED"


@pytest.fixture
def failing_tools(tmp_path, monkeypatch):
    for name in ("pulumi", "talosctl", "uv"):
        (tmp_path / name).write_text(f"#!/bin/sh\necho 'error: cannot reach {URL}' >&2\nexit 1\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))


def _error_of(function, *arguments, **options):
    with pytest.raises((OxideError, ConfigError)) as caught:
        function(*arguments, **options)
    return str(caught.value)


@pytest.fixture
def draft(tmp_path, monkeypatch):
    monkeypatch.setattr(dependency, "FILES", ROOT)
    return Draft(directory=tmp_path, project="demo", stack="prod", given={})


def test_the_error_of_talosctl_is_masked(failing_tools):
    assert _error_of(Talosctl("").generate, "config").endswith(MASKED_URL)


def test_the_error_of_uv_is_masked(failing_tools, tmp_path):
    assert _error_of(dependency._uv, tmp_path, "lock").endswith(MASKED_URL)


def test_the_error_of_pulumi_and_its_advice_are_masked_in_a_new_project(failing_tools):
    error = _error_of(new_command._pulumi, PulumiCli(None, None), "login", fix=f"; check {URL}")

    assert error.endswith(f"{MASKED_URL}; check {MASKED_URL}")


def test_the_output_of_a_failed_install_is_masked(failing_tools, tmp_path, capsys):
    new_command._install(tmp_path)

    assert capsys.readouterr().out.endswith(f"{MASKED_URL}\n")


def test_the_reason_why_hetzner_is_unreachable_is_masked(draft, monkeypatch):
    def fail(*_):
        raise RequestException(f"proxy {URL}")

    monkeypatch.setattr(account.Hetzner, "look", fail)

    assert account.look_up(draft, TOKEN).failure == f"proxy {MASKED_URL}"


def test_the_diff_of_an_edited_script_is_masked(tmp_path):
    (tmp_path / "original").write_text("")
    (tmp_path / "edited").write_text(f"pulumi login {URL}")

    assert Script(tmp_path / "edited", tmp_path / "original").difference().endswith(MASKED_URL)


def test_a_token_in_a_usage_error_is_masked(capsys):
    with pytest.raises(SystemExit):
        Parser().parse_args([TOKEN])

    assert "arguments: [secret];" in capsys.readouterr().err


def test_an_age_key_that_is_passed_instead_of_its_file_is_masked():
    assert _error_of(verify_command._keys, AGE_KEY).startswith("--age-key: [secret] ")


def test_a_new_project_refuses_an_age_key_in_place_of_a_file_that_may_follow(draft):
    verdict = examine(draft.with_values({"backup.secretsFile": AGE_KEY}))

    assert [(error.setting, error.value) for error in verdict.errors] == [
        ("backup.secretsFile", "[secret]")
    ]


def test_a_token_that_is_typed_as_a_key_is_masked():
    assert Problem(TOKEN, "", "is unknown").text() == "oxide:[secret]: is unknown; remove it"


def test_a_correction_with_credentials_is_not_suggested():
    problem = Problem("cilium.repository", "", "is wrong", correction=("cilium.repository", URL))

    assert problem.text() == "oxide:cilium.repository: is wrong; remove it"


def test_the_advice_for_a_key_that_was_set_without_path_does_not_repeat_credentials():
    error = _error_of(ClusterConfig.parse, raw({}) | {"talos.image": TOKEN})

    assert "without --path" in error
    assert "planted" not in error


def test_a_problem_of_a_secret_patch_does_not_name_its_values():
    patch = SecretPatch.at("patches[0]", "machine: {env: {A: planted}}", has_lines=False)

    problem = patch.without_text(Problem("patches[0]", "", "sets planted", "remove planted"))

    assert (problem.reason, problem.fix) == ("sets [secret]", "remove [secret]")


def test_a_problem_of_combined_patches_does_not_show_the_value_of_a_secret_one():
    patch = Patch(text="machine: {env: {A: planted}}", is_secret=True)
    (piece,) = pieces_of(patch.text)

    problem = Document(patch, piece, {}).problem("machine.env.A", "planted", "is wrong", "fix it")

    assert problem.value == "[secret]"


def test_the_rejection_of_a_plain_patch_is_masked():
    patch = Patch(text="machine: {}")

    assert config_validation._shown(Rejection(f"bad {URL}"), patch, [patch]) == f"bad {MASKED_URL}"


def test_the_rejection_of_a_plain_patch_does_not_quote_a_secret_patch():
    plain = Patch(text="machine: {}")
    secret = Patch(text="machine: {env: {A: planted}}", is_secret=True)

    assert (
        config_validation._shown(Rejection("bad planted"), plain, [plain, secret]) == "bad [secret]"
    )


def test_a_key_with_credentials_is_masked_in_a_machine_config():
    config = yaml.safe_dump({"machine": {"registries": {"mirrors": {URL: {"skipFallback": True}}}}})

    text = Masks([]).config(config)

    assert "skipFallback" in text
    assert "planted" not in text


def test_a_failed_download_of_crds_shows_no_part_of_the_login(monkeypatch):
    def fail(*_, **__):
        raise OSError("invalid port 'planted'")

    monkeypatch.setattr(gateway_source, "download", fail)

    error = _error_of(gateway_source.definitions, "", f"{URL}/crds.yaml#sha256={'0' * 64}", None)

    assert error.startswith(MASKED_URL)
    assert "planted" not in error


def test_the_repr_of_an_account_or_a_keyring_has_no_keys():
    keyring = Keyring.load('{"stage": "2", "new": {"os": {"key": "planted"}}, "old": null}')

    assert "planted" not in repr([Account(token=TOKEN), keyring])
