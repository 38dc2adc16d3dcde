"""Strings stay strings on their way to Talos, Kubernetes and Helm."""

import string
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from oxide_components.common.formats import go_yaml
from tests.support import GOLDEN
from tests.support.ambiguous_yaml import TAKEN_FOR_OTHERS

texts = st.one_of(
    st.sampled_from(TAKEN_FOR_OTHERS),
    st.text(st.sampled_from("012789xobeEinfaTZ_.+-: ~<="), max_size=9),
    st.text(st.sampled_from(string.printable), max_size=9),
    st.text(max_size=9),
)


@pytest.mark.slow
@given(st.lists(texts, max_size=20))
def test_a_string_is_read_as_the_same_string(found: list[str]) -> None:
    written = go_yaml.dump({"values": found, "keys": dict.fromkeys(found, 1)})

    for node in yaml.compose(written, go_yaml._Loader).value[0][1].value:
        assert node.tag == "tag:yaml.org,2002:str"
    for load in (go_yaml.load, yaml.safe_load):
        assert load(written) == {"values": found, "keys": dict.fromkeys(found, 1)}


@pytest.mark.parametrize("text", ["y", "n", "Y", "N"])
def test_kubernetes_reads_no_switch_for_a_letter(text: str) -> None:
    """Its parser reads the unquoted letter as a boolean, unlike PyYAML's loaders."""
    assert go_yaml.dump({"a": text}) == f"a: '{text}'\n"


@pytest.mark.parametrize(
    "file", sorted(GOLDEN.glob("machine-config-*.yaml")), ids=lambda one: one.stem
)
def test_what_was_read_rightly_is_written_as_before(file: Path) -> None:
    """Released stacks have such strings in their state."""
    documents = go_yaml.load_all(file.read_text())

    assert go_yaml.dump_all(documents) == yaml.safe_dump_all(documents, sort_keys=False)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        *(("1e3", 1000.0), ("0o17", 15), ("017", 15), ("08", 8.0), ("0X1f", 31), ("-0b11", -3)),
        *(("1_000", 1000), ("1:30", "1:30"), ("yes", "yes"), ("2026-1-5", "2026-1-5"), ("~", None)),
        *(("<<", "<<"), ("=", "="), ("0o_", "0o_"), ("1_.5", 1.5), ("-.inf", float("-inf"))),
        *((str(2**64 - 1), 2**64 - 1), (str(2**64), 2.0**64), ("9" * 5000, "9" * 5000)),
        *((f"0x{'f' * 17}", f"0x{'f' * 17}"), ("1e999", "1e999")),
    ],
)
def test_plain_texts_are_read_as_talos_reads_them(text: str, value: object) -> None:
    assert (go_yaml.load(text), type(go_yaml.load(text))) == (value, type(value))


@pytest.mark.parametrize("text", ["a: [", "a: !!int x", "\x00", "a\n---\nb", "[" * 5000])
def test_what_is_no_yaml_raises_one_kind_of_error(text: str) -> None:
    with pytest.raises(go_yaml.YAMLError):
        go_yaml.load(text)
