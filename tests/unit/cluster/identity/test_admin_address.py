"""Detection of the operator's own address."""

import http.client

import pulumi
import pytest

from oxide_components.cluster.identity.admin_address import (
    detect_admin_cidrs,
    stranger_address,
    warn_of_new_address,
)
from oxide_components.errors import OxideError
from tests.support.recording import record


def _answers(ipv4: str | None, ipv6: str | None):  # type: ignore[no-untyped-def]
    def fetch(url: str) -> str:
        answer = ipv4 if "ipv4" in url else ipv6
        if answer is None:
            raise TimeoutError("timed out")
        return answer

    return fetch


def test_the_detected_cidrs_are_an_ipv4_32_and_an_ipv6_64() -> None:
    assert detect_admin_cidrs(_answers("93.184.216.34\n", "2606:2800:220:1::5\n")) == [
        "93.184.216.34/32",
        "2606:2800:220:1::/64",
    ]


def test_detection_succeeds_without_ipv6() -> None:
    assert detect_admin_cidrs(_answers("93.184.216.34", None)) == ["93.184.216.34/32"]


def test_detection_fails_without_ipv4() -> None:
    with pytest.raises(OxideError, match="IPv4"):
        detect_admin_cidrs(_answers(None, "2606:2800:220:1::5"))


def test_a_malformed_http_response_is_an_error_that_names_admin_cidrs() -> None:
    def fetch(_url: str) -> str:
        raise http.client.BadStatusLine("<html>")

    with pytest.raises(OxideError, match="adminCidrs"):
        detect_admin_cidrs(fetch)


@pytest.mark.parametrize(
    ("cidrs", "outside_address"),
    [
        (["93.184.216.34/32"], None),
        (["2606:2800:220:1::/64", "93.184.0.0/16"], None),
        (["192.0.2.1/32"], "93.184.216.34"),
    ],
)
def test_an_ip_address_outside_admin_cidrs_is_reported(
    cidrs: list[str], outside_address: str | None
) -> None:
    assert stranger_address(cidrs, _answers("93.184.216.34", None)) == outside_address


def test_an_unknown_address_is_no_warning() -> None:
    assert stranger_address(["192.0.2.1/32"], _answers(None, None)) is None


@pytest.mark.parametrize("answer", [None, "<html>", "10.0.0.1", ""])
def test_no_usable_answer_is_an_error_that_names_the_setting(answer: str | None) -> None:
    with pytest.raises(OxideError, match="adminCidrs"):
        detect_admin_cidrs(_answers(answer, None))


def test_a_preview_without_a_recorded_address_raises_no_python_warning(
    recwarn: pytest.WarningsRecorder,
) -> None:
    """This happens when `adminCidrs` is removed from a stack."""
    record(lambda: warn_of_new_address(pulumi.Output.from_input([])))

    assert [str(warning.message) for warning in recwarn] == []
