"""Without `talos_version`, every resource gets the recorded version, and none the default."""

import pytest

import oxide_components as oxide
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.support.composed_cluster import ADMINS, compose
from tests.support.recording import IDENTITY, record


def _with_joined_pool() -> None:
    cluster = oxide.Cluster("c", {"admin_cidrs": ADMINS})
    oxide.WorkerPool("extra", {"join": cluster.join, "name": "extra", "count": 1})


@pytest.mark.usefixtures("no_hetzner")
@pytest.mark.parametrize("program", [compose, _with_joined_pool])
def test_no_resource_of_an_existing_cluster_gets_the_default(monkeypatch, program):
    monkeypatch.setenv("HCLOUD_TOKEN", "planted-token-of-many-characters")

    recorder = record(program)

    inputs = [resource.inputs for resource in recorder.registrations]
    assert {each["talos_version"] for each in inputs if "node_name" in each} == {
        IDENTITY["talos_version"]
    }
    assert DEFAULT_TALOS_VERSION not in str([inputs, recorder.invokes])
