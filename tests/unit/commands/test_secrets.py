"""Which keys `oxide secrets` prints during and after a CA rotation."""

import json
from unittest.mock import Mock

import pytest
import yaml

from oxide_components.commands.access import secrets
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.errors import OxideError
from tests.support.fakes.commands.surveyed_cluster import SECRETS

NAMES = ("os", "k8s", "k8s_aggregator")
NEW = {name: {"cert": f"new-{name}", "key": f"new-{name}-key"} for name in NAMES}


def _printed(stage, patch_for=None):
    old = None if stage == "2" else SECRETS["certs"]
    keyring = json.dumps({"stage": stage, "new": NEW, "old": old})
    authorities = {
        "type": "oxide:index:Authorities",
        "inputs": {"cluster_name": "demo"},
        "outputs": {"keyring": {**SECRET_SIGNATURE, "plaintext": json.dumps(keyring)}},
    }
    pulumi = Mock()
    pulumi.read.return_value = json.dumps({"deployment": {"resources": [authorities]}})
    pulumi.outputs.return_value = {"join": {"name": "demo", "machine_secrets": SECRETS}}
    return yaml.safe_load(secrets(pulumi, patch_for))


@pytest.mark.parametrize("stage", ["2-accept", "2-issue", "2"])
def test_the_secrets_have_the_cas_that_remain_after_a_rotation(stage):
    certificates = _printed(stage)["certs"]

    assert certificates["os"] == {"crt": "new-os", "key": "new-os-key"}
    assert certificates["etcd"]["key"] == SECRETS["certs"]["etcd"]["key"]


def test_only_the_patch_for_a_control_plane_has_ca_keys():
    worker = _printed("2", "worker")
    control_plane = _printed("2", "control-plane")

    assert worker["machine"]["ca"] == {"crt": "new-os", "key": ""}
    assert worker["cluster"]["ca"] == {"crt": "new-k8s", "key": ""}
    assert worker["cluster"].keys() == {"id", "secret", "token", "ca"}
    assert control_plane["machine"]["ca"]["key"] == "new-os-key"


def test_no_patch_is_printed_during_a_rotation():
    with pytest.raises(OxideError, match="not available while the CAs are being rotated"):
        _printed("2-issue", "worker")
