"""The resources that `credentials.generation` adds to a cluster, with Pulumi's mocks."""

from oxide_components import Cluster
from tests.support.recording import Recorder, record

AUTHORITIES = "oxide:index:Authorities"


def _cluster(generation: int) -> Recorder:
    return record(lambda: Cluster("demo", {"credentials": {"generation": generation}}))


def test_credentials_generation_1_adds_no_rotation_resources() -> None:
    recorded = _cluster(1)

    assert recorded.of_type(AUTHORITIES) == recorded.of_type("oxide:index:RotationPass") == []


def test_a_rejected_destroy_keeps_all_keys_in_the_state() -> None:
    recorded = _cluster(2)
    (keys,) = recorded.of_type(AUTHORITIES)

    assert keys.protect
    assert "demo-secrets" in keys.dependencies
    assert keys.name in recorded.named("demo-rotation-pass").dependencies
    assert "demo-rotation-pass" in recorded.named("demo-destroy-guard").dependencies
