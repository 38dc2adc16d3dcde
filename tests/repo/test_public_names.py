"""`oxide_components` exports every type that callers need for the arguments of its exports."""

import subprocess
import sys
import typing
from collections.abc import Iterator
from typing import Any

import pulumi
import pulumi_hcloud
import pytest

import oxide_components

HINTS = {"Output": pulumi.Output, "T": Any, "T_co": Any, "hcloud": pulumi_hcloud}

ARGS = [
    name
    for name in oxide_components.__all__
    if typing.is_typeddict(getattr(oxide_components, name))
]


def _typed_dicts_in(hint: Any) -> Iterator[type]:
    """The TypedDicts in a type hint, at any depth."""
    if typing.is_typeddict(hint):
        yield hint
    for inner in typing.get_args(hint):
        yield from _typed_dicts_in(inner)


@pytest.mark.parametrize("name", ARGS)
def test_the_types_of_exported_arguments_are_exported(name: str) -> None:
    hints = typing.get_type_hints(getattr(oxide_components, name), localns=HINTS)
    needed = {kind.__name__ for hint in hints.values() for kind in _typed_dicts_in(hint)}

    assert needed <= {*oxide_components.__all__}


@pytest.mark.slow
def test_the_import_leaves_the_garbage_collector_alone() -> None:
    program = "import gc; gc.set_threshold(123); from oxide_components import *; print(gc.get_threshold()[0])"

    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "123\n"


def test_no_exported_name_is_a_module_of_the_package() -> None:
    """Otherwise the result of an import would depend on the import order."""
    modules = {name.removeprefix("oxide_components.") for name in sys.modules}

    assert modules.isdisjoint(oxide_components.__all__)
    assert oxide_components.__all__ == sorted(oxide_components.__all__)


def test_only_join_has_a_type_that_is_called_args() -> None:
    """An editor offers such a name first, instead of the component's `...Spec`."""
    assert [name for name in oxide_components.__all__ if name.endswith("Args")] == ["JoinArgs"]
