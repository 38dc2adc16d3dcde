"""docs/reference.md describes every argument and output of the exported components."""

import pytest

from scripts import components_reference

ARGUMENT_TYPES = [
    args_type
    for component in components_reference.components()
    for args_type in components_reference.argument_types(component)
]


def test_the_components_reference_is_up_to_date() -> None:
    is_current = components_reference.DOCUMENT.read_text() == components_reference.reference()
    assert is_current, "run `.venv/bin/python -m scripts.components_reference`"


@pytest.mark.parametrize("args_type", ARGUMENT_TYPES, ids=lambda args_type: args_type.__name__)
def test_every_argument_has_a_description_and_if_optional_a_default(args_type: type) -> None:
    fields = components_reference.fields(args_type)

    assert {field.name for field in fields} == set(args_type.__annotations__)
    assert [field.name for field in fields if not field.meaning] == []
    assert [field.name for field in fields if field.default == "optional"] == []


@pytest.mark.parametrize(
    "component", components_reference.components(), ids=lambda component: component.__name__
)
def test_every_output_has_a_description(component: type) -> None:
    outputs = components_reference.outputs(component)

    assert outputs
    assert [output.name for output in outputs if not output.meaning] == []
