"""The 403 of registry.k8s.io, in the forms in which Talos and the kubelet pass it on."""

import pytest

from oxide_components.clients.talos.blocked_address import explanation, is_blocked

PAUSE = "registry.k8s.io/pause:3.10"
RESOLVE = f'failed to resolve reference "{PAUSE}": unexpected status from HEAD request to'
MANIFEST = "pause/manifests/3.10"


@pytest.mark.parametrize(
    "error",
    [
        f'rpc error: code = Unknown desc = failed to pull image "{PAUSE}": {RESOLVE} '
        f"https://registry.k8s.io/v2/{MANIFEST}: 403 Forbidden",
        f'Failed to create pod sandbox: failed to get sandbox image "{PAUSE}": {RESOLVE} '
        f"https://europe-west3-docker.pkg.dev/v2/k8s-artifacts-prod/images/{MANIFEST}: 403 Forbidden",
        f'Back-off pulling image "{PAUSE}": ErrImagePull: failed to copy: httpReadSeeker: failed '
        "open: unexpected status code https://registry.k8s.io/v2/pause/blobs/sha256:87: 403 Forbidden",
    ],
)
def test_a_403_of_the_kubernetes_registry_is_a_blocked_address(error: str) -> None:
    assert is_blocked(error)


@pytest.mark.parametrize(
    "error",
    [
        f"{RESOLVE} https://registry.k8s.io/v2/{MANIFEST}: 503 Service Unavailable",
        f"{RESOLVE} https://mirror.example/v2/{MANIFEST}?ns=registry.k8s.io: 403 Forbidden",
        "failed to authorize: failed to fetch anonymous token: unexpected status from GET request "
        "to https://ghcr.io/token?scope=repository%3Aacme%2Fprivate%3Apull: 403 Forbidden",
        'failed to resolve reference "registry.k8s.io/pause:403": not found',
    ],
)
def test_an_unrelated_failure_is_not_taken_for_a_blocked_address(error: str) -> None:
    assert not is_blocked(error)


def test_a_new_ip_address_is_advised_only_for_a_declared_public_node() -> None:
    cause, fix = explanation("prod-cp-1", "203.0.113.7")
    assert "blocks its IP address 203.0.113.7" in cause
    assert fix == "run `oxide replace prod-cp-1 --new-address`"

    cause, fix = explanation("prod-worker-1", "")
    assert "the IP address of its NAT gateway" in cause
    assert "oxide replace" not in fix
    assert "oxide replace" not in explanation("prod-a-1f", "203.0.113.7", is_autoscaled=True).fix
