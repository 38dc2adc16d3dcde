"""When the plugin explains how to destroy a protected cluster."""

import pytest

from oxide_components.engine import refused_destroy
from oxide_components.engine.refused_destroy import explain_protection
from oxide_components.engine.wording import worded
from tests.support.fakes.pulumi.engine_command import set_engine_command

TERMINAL_WIDTH = 120


def _advice(monkeypatch, command, form="stack"):
    warnings = []
    monkeypatch.setattr(refused_destroy, "log_warning", lambda _urn, text: warnings.append(text))
    set_engine_command(monkeypatch, command)
    explain_protection(form)
    return worded("".join(warnings), form=form)


@pytest.mark.parametrize(
    "command",
    [
        ["pulumi", "destroy"],
        ["/usr/bin/pulumi", "-C", "up", "--color", "never", "dn", "--yes"],
        ["pulumi", "--cwd=here", "--non-interactive", "-v", "9", "down", "-m", "up we go"],
        ["pulumi", "destroy", "--preview-only", "--refresh", ""],
    ],
)
def test_a_destroy_of_everything_gets_advice_that_starts_with_the_fix(
    monkeypatch, command: list[str]
) -> None:
    assert _advice(monkeypatch, command).index("pulumi up`") < TERMINAL_WIDTH // 2


@pytest.mark.parametrize(
    "command",
    [
        ["pulumi", "up", "-m", "scale down workers"],
        ["pulumi", "--cwd", "destroy", "up"],
        ["pulumi", "up", "--stack", "destroy"],
        ["pulumi", "destroy", "--exclude-protected"],
        ["pulumi", "destroy", "--ignore-protect"],
        ["pulumi", "destroy", "-yt", "**batch"],
        ["pulumi", "destroy", "--target", "urn:pulumi:dev::oxide::oxide:index:WorkerPool::batch"],
        ["pulumi", "-C"],
        [],
    ],
)
def test_only_a_full_destroy_gets_deletion_protection_advice(
    monkeypatch, command: list[str]
) -> None:
    assert not _advice(monkeypatch, command)


@pytest.mark.parametrize(
    ("form", "argument"),
    [("composed", "ControlPlane.deletion_protection"), ("schema", "deletionProtection")],
)
def test_destroy_advice_for_a_custom_program_names_its_argument(monkeypatch, form, argument):
    advice = _advice(monkeypatch, ["pulumi", "destroy"], form)

    assert advice.startswith(f"set {argument} to false")
    assert "pulumi config" not in advice
