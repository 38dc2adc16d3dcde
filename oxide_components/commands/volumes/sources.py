"""Opens the stack's cluster, its Kubernetes API and Hetzner's prices for `oxide volumes`."""

from contextlib import suppress

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.billing import Billing, look_up_prices
from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.clients.kubernetes.api import (
    QUICK_API_TIMEOUT,
    ApiUnavailableError,
    KubernetesApi,
)
from oxide_components.cluster.bootstrap.fail_over import first_ready
from oxide_components.commands.state.recorded_cluster import (
    RecordedCluster,
    recorded_cluster,
    recorded_clusters,
)
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT
from oxide_components.commands.survey.comparison import require_whole
from oxide_components.errors import OxideError


def whole_cluster(pulumi: PulumiCli) -> RecordedCluster:
    try:
        cluster = recorded_cluster(pulumi, partial=True)
    except OxideError as error:
        if recorded_clusters(pulumi):
            raise
        raise OxideError(
            f"{error}. To see the volumes that a destroy has kept, run "
            "`hcloud volume list --selector pv-name` (docs/destroy.md#destroying)"
        ) from None
    require_whole(cluster)
    return cluster


def ready_api(cluster: RecordedCluster) -> KubernetesApi:
    """Return a client that asks a ready API server first. Raise ApiUnavailableError if none is."""
    if kubeconfig := cluster.outputs["kubeconfig"]:
        probe = KubernetesApi(kubeconfig, QUICK_API_TIMEOUT)
        if ready := first_ready(probe, probe.servers):
            api = KubernetesApi(kubeconfig, 3 * THOROUGH_TIMEOUT)
            api.servers = sorted(api.servers, key=lambda server: server != ready)
            return api
    raise ApiUnavailableError("the Kubernetes API does not answer")


def prices_of(cluster: RecordedCluster) -> Billing | None:
    """Return None if they are not available, which hides no volume."""
    with suppress(*ERRORS):
        return look_up_prices(hetzner_api.lookup_client(cluster.account))
    return None
