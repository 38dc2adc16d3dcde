"""docs/reference.md describes every argument and output of the exported components."""

import pytest

from scripts import components_reference as reference

ARGUMENT_TYPES = [kind for one in reference.components() for kind in reference.argument_types(one)]


def test_the_page_is_up_to_date() -> None:
    is_current = reference.DOCUMENT.read_text() == reference.reference()
    assert is_current, "run `.venv/bin/python -m scripts.components_reference`"


@pytest.mark.parametrize("kind", ARGUMENT_TYPES, ids=lambda kind: kind.__name__)
def test_every_argument_has_a_meaning_and_every_optional_one_a_default(kind: type) -> None:
    fields = reference.fields(kind)

    assert {one.name for one in fields} == set(kind.__annotations__)
    assert [one.name for one in fields if not one.meaning] == []
    assert [one.name for one in fields if one.default == "optional"] == []


@pytest.mark.parametrize("component", reference.components(), ids=lambda one: one.__name__)
def test_every_output_has_a_meaning(component: type) -> None:
    outputs = reference.outputs(component)

    assert outputs
    assert [one.name for one in outputs if not one.meaning] == []
