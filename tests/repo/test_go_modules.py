"""The Go modules of the lab pin the same versions of their basic libraries."""

import re

import pytest

from tests.support import ROOT


@pytest.mark.parametrize(
    "module", ["real", "real/coredns", "tools/etcd", "tools/older-pulumi", "plugins/talos"]
)
def test_go_modules_pin_the_same_versions_of_core_libraries(module: str) -> None:
    # A different version of one of these makes Go recompile everything that imports it, a fifth of
    # the installation.
    core_libraries = (
        r"golang\.org/x/|google\.golang\.org/|go\.opentelemetry\.io/|k8s\.io/(?:utils|kube-openapi)"
    )
    lab_pins, module_pins = (
        dict(re.findall(rf"\t((?:{core_libraries})\S*) (v\S+)", (ROOT / "lab" / file).read_text()))
        for file in ("go.mod", f"{module}/go.mod")
    )
    shared = lab_pins.keys() & module_pins.keys()

    assert "golang.org/x/sys" in shared
    assert {name: module_pins[name] for name in shared} == {name: lab_pins[name] for name in shared}
