"""The Go modules of the lab pin the same versions of their basic libraries."""

import re

import pytest

from tests.support import ROOT


@pytest.mark.parametrize(
    "module", ["real", "real/coredns", "tools/etcd", "tools/older-pulumi", "plugins/talos"]
)
def test_other_modules_reuse_the_compiled_packages_of_the_other_tools(module: str) -> None:
    # A different version of one of these makes Go recompile everything that imports it, a fifth of
    # the installation.
    basic = (
        r"golang\.org/x/|google\.golang\.org/|go\.opentelemetry\.io/|k8s\.io/(?:utils|kube-openapi)"
    )
    lab, own = (
        dict(re.findall(rf"\t((?:{basic})\S*) (v\S+)", (ROOT / "lab" / file).read_text()))
        for file in ("go.mod", f"{module}/go.mod")
    )
    shared = lab.keys() & own.keys()

    assert "golang.org/x/sys" in shared
    assert {name: own[name] for name in shared} == {name: lab[name] for name in shared}
