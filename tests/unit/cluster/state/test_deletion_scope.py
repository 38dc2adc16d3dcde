"""Which resources a Pulumi command deletes."""

import pytest

from oxide_components.cluster.state.deletion_scope import deletion_scope
from oxide_components.engine.command_line import parse_command
from tests.support.states import state_of

STATE = [
    {"urn": "provider"},
    {"urn": "cluster", "custom": False},
    {"urn": "network", "parent": "cluster"},
    {"urn": "subnet", "deletedWith": "network"},
    {"urn": "database", "propertyDependencies": {"a": ["network"], "b": None}, "protect": True},
    {"urn": "bastion", "provider": "provider::id"},
    {"urn": "record", "dependencies": ["bastion"]},
]
EVERYTHING = "provider cluster network subnet database bastion record"


@pytest.mark.parametrize(
    ("command", "deleted", "is_certain"),
    [
        ("destroy", EVERYTHING, True),
        ("-C up down -stest --target-dependents --ignore-protect", EVERYTHING, True),
        ("destroy --exclude-protected=false", EVERYTHING, True),
        ("destroy --target cluster", "cluster network subnet database", True),
        ("destroy --target=prov* -tsubnet", "provider bastion record subnet", True),
        ("destroy -yt record", "record", True),
        ("destroy -x record", "cluster network subnet database", True),
        ("destroy --exclude-protected", "provider subnet bastion record", True),
        ("up -m destroy", EVERYTHING, False),
    ],
)
def test_target_and_exclude_options_limit_the_deletion_scope(
    command: str, deleted: str, *, is_certain: bool
) -> None:
    scope = deletion_scope(parse_command(["pulumi", *command.split()]), state_of(*STATE))

    assert (scope.urns, scope.is_certain) == (set(deleted.split()), is_certain)


def test_the_scope_is_uncertain_if_a_kept_resource_depends_on_a_component() -> None:
    state = state_of(*STATE, {"urn": "app", "dependencies": ["cluster"]})

    assert not deletion_scope(parse_command(["pulumi", "destroy", "-x", "app"]), state).is_certain


def test_a_variable_applies_unless_its_option_is_given(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PULUMI_OPTION_TARGET", "subnet,record")

    assert deletion_scope(parse_command(["pulumi", "destroy"]), state_of(*STATE)).urns == {
        "subnet",
        "record",
    }
    assert deletion_scope(
        parse_command(["pulumi", "destroy", "-t", "database"]), state_of(*STATE)
    ).urns == {"database"}
