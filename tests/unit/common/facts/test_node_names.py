"""Maps a server to its node, even after a user has renamed the server."""

import pytest

from oxide_components.common.facts import naming


@pytest.mark.parametrize(
    ("server", "labels", "node"),
    [
        ("demo-worker-2", {"index": 2}, "demo-worker-2"),
        ("db-primary", {"index": 2}, "demo-worker-2"),
        ("demo-worker-1", {"index": 2}, "demo-worker-2"),
        ("db-primary", {"index": 2, "generation": 3}, "demo-worker-g3-2"),
        ("demo-worker-g3-2", {"index": 2}, "demo-worker-g3-2"),
        ("demo-burst-1a2b-6f0c", {}, "demo-burst-1a2b-6f0c"),
    ],
)
def test_labels_name_the_node_of_a_renamed_server(
    server: str, labels: dict[str, int], node: str
) -> None:
    server_labels = naming.labels("demo", role=naming.ROLE_WORKER, pool="worker", **labels)

    assert naming.node_name(server, server_labels) == node
