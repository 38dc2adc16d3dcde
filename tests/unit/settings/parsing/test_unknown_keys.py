"""A top-level setting that was written into a group gets a pointer to its name."""

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.stack_values import raw


@pytest.mark.parametrize(
    ("path", "value", "meant"),
    [
        ("talos.kubernetes_version", "1.36.8", "kubernetesVersion"),
        ("talos.pod_cidr", "10.0.16.0/20", "podCidr"),
        ("talos.version", "v1.14.9", "talosVersion"),
        ("network.serviceCidr", "10.0.8.0/21", "serviceCidr"),
        ("api.hostname", "api.example.com", "apiHostname"),
    ],
)
def test_the_error_has_the_commands_that_move_the_value(path, value, meant):
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw({path: value}))

    (error,) = raised.value.problems
    assert error.endswith(f"rm --path '{path}'`, then `pulumi config set {meant} {value}`")
    assert ClusterConfig.parse(raw({path.partition(".")[0]: {}, meant: value}))


def test_a_setting_of_the_same_group_takes_precedence():
    with pytest.raises(ConfigError, match=r"did you mean talos\.patches\.workers"):
        ClusterConfig.parse(raw({"talos.workers": []}))
