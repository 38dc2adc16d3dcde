"""Which changes to CoreDNS a Kubernetes upgrade warns of."""

from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.talos_manifests import coredns_reset_warning

COREFILE: dict[str, Any] = {"f:data": {"f:Corefile": {}}}


class _Api(KubernetesApi):
    """A cluster whose ConfigMap `coredns` has these field managers, and that has no Deployment."""

    def __init__(self, managers: dict[str, Any]) -> None:
        self._fields = [{"manager": name, "fieldsV1": fields} for name, fields in managers.items()]

    def items(self, path: str) -> list[dict[str, Any]]:
        return [{"metadata": {"managedFields": self._fields}}] if "/configmaps" in path else []


@pytest.mark.parametrize(
    ("managers", "warns"),
    [
        ({"talos": COREFILE}, False),
        ({"talos": COREFILE, "kubectl-label": {"f:metadata": {}}}, False),
        ({"helm": COREFILE}, False),
        ({}, False),
        ({"talos": {"f:metadata": {}}, "kubectl-edit": COREFILE}, True),
    ],
)
def test_only_a_coredns_field_taken_over_from_talos_gets_a_warning(
    managers: dict[str, Any], warns: bool
) -> None:
    assert ("CoreDNS (Corefile)" in (coredns_reset_warning(_Api(managers)) or "")) is warns
