"""Compression of strings that the state stores many times."""

from hypothesis import given
from hypothesis import strategies as st

from oxide_components.engine.compression import pack, unpack

KUBECONFIG = (
    "certificate-authority-data: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJpekNDQVRHZ0F3SUI\n" * 10
)


@given(st.text())
def test_unpack_reverses_pack(text: str) -> None:
    assert unpack(pack(text)) == text


def test_an_uncompressed_string_of_an_older_release_is_read_unchanged() -> None:
    assert unpack(KUBECONFIG) == KUBECONFIG


def test_packing_is_deterministic_and_halves_a_kubeconfig() -> None:
    assert pack(KUBECONFIG) == pack(KUBECONFIG)
    assert len(pack(KUBECONFIG)) < len(KUBECONFIG) / 2
