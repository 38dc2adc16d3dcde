from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.provider.resource_types import RESOURCES


def test_the_state_knows_exactly_the_types_that_the_provider_implements():
    assert set(ResourceType) == {resource.type_token for resource in RESOURCES}
