"""A value that does not work is rejected if it is new, and causes a warning if it is recorded."""

import pytest

from oxide_components import Cluster
from oxide_components.cluster.identity.props import IdentityProps
from oxide_components.cluster.machine_config.config_validation import need_refusals
from oxide_components.engine.properties import load
from oxide_components.errors import ConfigError
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.policy import VALUE_NEED
from tests.support import recording
from tests.support.stack_values import raw

PODS = "10.0.16.0/20"
SMALL = {"controlPlanes": 1, "workers": 1, "adminCidrs": ["203.0.113.0/28"], "podCidr": PODS}
STRICT = "cilium.values.encryption.strictMode"
MODE = {"enabled": True, "cidr": PODS, "allowRemoteNodeIdentities": True}
CILIUM_18 = {"cilium.version": "1.18.17", "kubernetesVersion": "1.33.13"}
CILIUM_19 = {"cilium.version": "1.19.11", "kubernetesVersion": "1.35.12"}
CILIUM_20 = {"cilium.version": "1.20.6", "kubernetesVersion": "1.35.12"}
NODES_INSIDE = {f"{STRICT}.egress": {"enabled": True, "cidr": "10.0.0.0/16"}}
OLD_DRIVER = {"addons.csi.version": "2.23.0"}

pytestmark = pytest.mark.usefixtures("offline")


def _kernel_arguments(*arguments):
    install = {"extraKernelArgs": list(arguments)}
    return {"talos.patches.all": [{"machine": {"install": install}}]}


NOT_WORKING = [
    (NODES_INSIDE, "contains the IP addresses of nodes"),
    ({**CILIUM_19, STRICT: {"enabled": True, "cidr": "10.0.0.0/8"}}, "IP addresses of nodes"),
    ({**CILIUM_20, STRICT: MODE}, "ignored by Cilium 1.20"),
    ({**CILIUM_18, f"{STRICT}.egress": MODE}, "ignored by Cilium before 1.19"),
    ({**CILIUM_18, f"{STRICT}.ingress.enabled": True}, "ignored by Cilium before 1.19"),
    ({"cilium.encryption": "ipsec", f"{STRICT}.ingress.enabled": True}, "needs WireGuard"),
    (_kernel_arguments("quiet"), "nor a Talos upgrade applies it"),
    (OLD_DRIVER, "the wrong device"),
    ({"addons.csi.version": "2.21.2"}, "the wrong device"),
]


class _RunningCluster:
    """In place of Hetzner, whose silence leaves open whether the cluster exists."""

    def look(self, *_):
        return None


def _new(settings):
    return ClusterConfig.parse(raw(SMALL | settings), stack="demo")


def _running(settings):
    return ClusterConfig.parse(raw(SMALL | settings), stack="demo", hetzner=_RunningCluster())


def _identity(settings):
    recorder = recording.record(lambda: Cluster("x", _running(settings)))
    (identity,) = recorder.of_type(ClusterIdentity.type_token)
    return load(IdentityProps, identity.inputs)


@pytest.mark.parametrize(
    ("settings", "text"), [*NOT_WORKING, ({STRICT: MODE}, "ignored by Cilium 1.20")]
)
def test_a_new_cluster_is_rejected(settings, text):
    with pytest.raises(ConfigError, match=text):
        _new(settings)


@pytest.mark.parametrize(("settings", "text"), NOT_WORKING)
def test_a_running_cluster_is_rejected_only_for_a_new_value(settings, text):
    news = _identity(settings)
    before_the_check = load(IdentityProps, {**vars(news), "history": VALUE_NEED})

    (error,) = need_refusals(_identity({}), news)

    assert text in error
    assert need_refusals(before_the_check, news) == need_refusals(news, news) == []
    assert text in str(_running(settings).warnings)


@pytest.mark.parametrize(
    "settings",
    [
        {f"{STRICT}.egress": MODE},
        {**NODES_INSIDE, f"{STRICT}.egress.allowRemoteNodeIdentities": True},
        {**CILIUM_18, STRICT: MODE},
        {**CILIUM_19, STRICT: MODE},
        {**CILIUM_18, STRICT: {**MODE, "egress": MODE}},
        {**CILIUM_20, STRICT: {**MODE, "egress": MODE}},
        {**CILIUM_20, f"{STRICT}.enabled": False},
        {f"{STRICT}.ingress.enabled": True},
        {
            f"{STRICT}.egress": {"enabled": True, "cidr": PODS},
            "cilium.routingMode": "native",
            "addons.cloudController": True,
            "network.cidr": "10.0.0.0/16",
        },
        _kernel_arguments(),
        {"addons.csi.version": "2.24.0"},
    ],
)
def test_a_similar_value_that_works_is_accepted_in_silence(settings):
    assert _new(settings).warnings == ()


def test_the_strict_mode_in_a_tunnel_causes_a_warning_without_node_identities():
    (warning,) = _new({f"{STRICT}.egress": {"enabled": True, "cidr": PODS}}).warnings

    assert "needs allowRemoteNodeIdentities" in warning


@pytest.mark.parametrize("before", [CILIUM_19, {}])
def test_an_upgrade_of_cilium_that_turns_off_the_strict_mode_is_rejected(before):
    olds = _identity({**before, STRICT: MODE})

    (error,) = need_refusals(olds, _identity({**CILIUM_20, STRICT: MODE}))

    assert "ignored by Cilium 1.20" in error
    assert need_refusals(None, olds) == []
    assert need_refusals(olds, _identity({**CILIUM_20, f"{STRICT}.egress": MODE})) == []


def test_a_kubernetes_that_is_too_old_for_the_safe_driver_gets_a_warning_and_can_upgrade():
    old = {**OLD_DRIVER, "kubernetesVersion": "1.33.13"}
    upgraded = {**OLD_DRIVER, "kubernetesVersion": "1.34.10"}

    (warning,) = _new(old).warnings

    assert "upgrade Kubernetes to 1.34" in warning
    assert need_refusals(_identity(old), _identity(upgraded)) == []
