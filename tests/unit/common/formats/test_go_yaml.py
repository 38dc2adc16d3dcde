"""Strings stay strings on their way to Talos, Kubernetes and Helm."""

import string
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from oxide_components.common.formats import go_yaml
from tests.support import GOLDEN
from tests.support.ambiguous_yaml import AMBIGUOUS_STRINGS

texts = st.one_of(
    st.sampled_from(AMBIGUOUS_STRINGS),
    st.text(st.sampled_from("012789xobeEinfaTZ_.+-: ~<="), max_size=9),
    st.text(st.sampled_from(string.printable), max_size=9),
    st.text(max_size=9),
)


@pytest.mark.slow
@given(st.lists(texts, max_size=20))
def test_strings_survive_a_yaml_round_trip(strings: list[str]) -> None:
    written = go_yaml.dump({"values": strings, "keys": dict.fromkeys(strings, 1)})

    for node in yaml.compose(written, go_yaml._Loader).value[0][1].value:
        assert node.tag == "tag:yaml.org,2002:str"
    for load in (go_yaml.load, yaml.safe_load):
        assert load(written) == {"values": strings, "keys": dict.fromkeys(strings, 1)}


@pytest.mark.parametrize("text", ["y", "n", "Y", "N"])
def test_y_and_n_are_quoted_so_kubernetes_does_not_read_booleans(text: str) -> None:
    """Its parser reads the unquoted letter as a boolean, unlike PyYAML's loaders."""
    assert go_yaml.dump({"a": text}) == f"a: '{text}'\n"


@pytest.mark.parametrize(
    "file", sorted(GOLDEN.glob("machine-config-*.yaml")), ids=lambda file: file.stem
)
def test_golden_machine_configs_are_dumped_as_pyyaml_dumps_them(file: Path) -> None:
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
def test_unquoted_scalars_are_parsed_as_talos_parses_them(text: str, value: object) -> None:
    assert (go_yaml.load(text), type(go_yaml.load(text))) == (value, type(value))


@pytest.mark.parametrize("text", ["a: [", "a: !!int x", "\x00", "a\n---\nb", "[" * 5000])
def test_invalid_yaml_always_raises_yaml_error(text: str) -> None:
    with pytest.raises(go_yaml.YAMLError):
        go_yaml.load(text)
