"""A patch that shortens the lifetime of the stack's kubeconfig."""

import pytest

from oxide_components.cluster.nodes.config_change import ineffective_settings
from oxide_components.errors import ONLY_NEW
from oxide_components.settings.patches.machine_config_patches import user_patch_problems
from tests.support.certificates import kubeconfig
from tests.support.fakes.commands.surveyed_cluster import SurveyedCluster


def _patch(lifetime: str) -> str:
    return f"cluster: {{adminKubeconfig: {{certLifetime: {lifetime}}}}}"


@pytest.mark.parametrize("lifetime", ["1h", "720h0m0s", "1439h59m", "90m", "0.5h", "-9000h", "5ms"])
def test_a_short_lifetime_is_rejected_unless_a_node_already_has_it(lifetime: str) -> None:
    patch = _patch(lifetime)

    (problem,) = user_patch_problems("talos.patches.controlPlanes", [patch], "demo", worker=False)
    assert (problem.value, problem.level) == (lifetime, ONLY_NEW)
    assert "use at least 1440h" in problem.fix
    assert len([*ineffective_settings("demo-cp-1", patch, "cluster: {}", is_worker=False)]) == 1
    assert [*ineffective_settings("demo-cp-1", patch, patch, is_worker=False)] == []


@pytest.mark.parametrize("lifetime", ["1440h", "8760h0m0s", "86400m", "0s", "null"])
def test_a_long_or_unset_certificate_lifetime_is_accepted(lifetime: str) -> None:
    assert [*user_patch_problems("talos.patches.all", [_patch(lifetime)], "demo")] == []


def test_diagnose_names_the_patch_instead_of_an_endless_renewal(demo: SurveyedCluster) -> None:
    demo.outputs["kubeconfig"] = kubeconfig(1, *demo.hosts, age=0)

    assert "-> remove cluster.adminKubeconfig.certLifetime" in demo.findings()["credentials"]
