"""No message shows the text of a secret patch. lifecycle/test_errors.py uses the real Talos."""

from typing import Any

import pytest

from oxide_components.errors import ConfigError
from oxide_components.messages.redaction import without_values
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.patches.secret_patches import talos_reason
from tests.support.stack_values import pool, raw

AUTH = "machine:\n  registries:\n    config:\n      ghcr.io:\n        auth: {}\n"
HARMLESS = "machine:\n  sysctls:\n    vm.swappiness: '1'\n"


def _problems(values: dict[str, Any]) -> tuple[str, ...]:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(values), secret_keys=list(raw(values)))
    return raised.value.problems


@pytest.mark.parametrize(
    ("patch", "expected"),
    [
        (AUTH.format("{password: !hush }"), "line 5 is not YAML: a value begins with !"),
        (AUTH.format("{password: *hush }"), "line 5 is not YAML: a value begins with !"),
        (AUTH.format("{password: a,hush}"), "line 5 has a comma in a value without quotes"),
        (AUTH.format("{password: a,hush,hush}"), "line 5 is not YAML: this line's key is there"),
        (AUTH.format('{password: "a\\hush"}'), "line 5 is not YAML: found unknown escape"),
        (HARMLESS + "hush: a\n", "the key in line 4 is not a section"),
        (HARMLESS + "  nodeTaints:\n    hush: a:NoSchedule\n", "[secret] in line 5 would remove"),
        (HARMLESS + "    hush: {hush: a}\n", "[secret] in line 4 is not a string"),
        (HARMLESS + "cluster:\n  clusterName: hush\n", "cluster.clusterName: [secret] in line 5"),
        (
            "apiVersion: v1alpha1\nkind: StaticHostConfig\nname: hush\nhostnames: [api.oxide.internal]",
            "[secret] in line 2 already names the control planes",
        ),
        ("@hush.yaml", "`pulumi config set --secret --path "),
    ],
)
@pytest.mark.parametrize("entry", ["talos.patches.all[1]", "workerPools[0].configPatches[1]"])
def test_a_problem_names_entry_and_line_and_no_text(entry: str, patch: str, expected: str) -> None:
    values: dict[str, Any] = {"workerPools": [pool(configPatches=[HARMLESS, patch])]}
    if entry.startswith("talos"):
        values = {"talos.patches.all": [HARMLESS, patch]}

    (problem,) = _problems(values)

    assert problem.startswith(f"oxide:{entry}")
    assert expected in problem
    assert "hush" not in problem


@pytest.mark.parametrize(
    "values",
    [
        {
            "backup": "{bucket: {endpoint: 'https://s3.example.com', bucket: abc, secretKey: a,hush}}"
        },
        {"workerPools": "[{name: a, count: 1, annotations: {password: a,hush}}]"},
        {"talos": {"patches": {"all": {"hush": "a"}}}},
    ],
)
def test_a_key_that_may_be_part_of_a_secret_is_not_shown(values: dict[str, Any]) -> None:
    assert "hush" not in str(_problems(values))


@pytest.mark.parametrize(
    ("value", "message", "expected"),
    [
        (
            "{password: a, hush: b}",
            "unknown keys found during decoding:\n" + AUTH.format("{hush: b}"),
            "has an unknown key",
        ),
        (
            "hush-hush-hush",
            "line 5: cannot construct !!str `hush-hu...` into v1alpha1.RegistryAuthConfig",
            "has a value of the wrong type",
        ),
        (
            "https://me:hush/x@example.com",
            'parse "https://me:hush/x@example.com": invalid port ":hush" after host',
            "has an invalid URL",
        ),
    ],
)
def test_talos_message_is_replaced_for_a_secret_patch(
    value: str, message: str, expected: str
) -> None:
    values = raw({"talos.patches.all": [HARMLESS, AUTH.format(value)]})
    patches = ClusterConfig.parse(values, secret_keys=["talos"]).talos.patches.all

    reason = talos_reason(message, patches)

    assert reason.startswith(f"talos.patches.all[1] line 5 (a secret, not shown) {expected}")
    assert "hush" not in reason


def test_a_plain_patch_beside_a_secret_one_keeps_talos_message() -> None:
    values = raw({"talos.patches.all": [HARMLESS]})
    secret = ClusterConfig.parse(values, secret_keys=["talos"]).talos.patches.all
    typo = "machine:\n  kublet: {}\n"

    reason = talos_reason(f"unknown keys found during decoding:\n{typo}", [*secret, typo])

    assert reason == "unknown keys found: machine.kublet"


@pytest.mark.parametrize(
    ("message", "values", "shown"),
    [
        (
            'parse "https://me:hush/x@example.com": invalid port ":hush" after host',
            [],
            "parse [secret]: invalid port [secret] after host",
        ),
        ("no mirror https://me:hush@example.com", [], "no mirror https://[secret]@example.com"),
        ("!!str `hu`sh` into bool", [], "!!str [secret] into bool"),
        (
            "unknown keys found during decoding:\nauth:\n  hush: null\n",
            [],
            "unknown keys found: auth.[secret]",
        ),
        ('invalid key "hush" of "eth0"', ["KEY=hush"], 'invalid key [secret] of "eth0"'),
        ('invalid key "hu\\"sh"', ['hu"sh'], "invalid key [secret]"),
        ("invalid address: hush", ["hush"], "invalid address: [secret]"),
        ("invalid port hush42", ["host:hush42"], "invalid port [secret]"),
    ],
)
def test_talos_message_about_any_config_has_no_values(
    message: str, values: list[str], shown: str
) -> None:
    assert without_values(message, values) == shown
