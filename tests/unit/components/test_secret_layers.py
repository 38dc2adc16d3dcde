"""
Keys are marked as secret at several steps on their way to the state.

One missing mark does not show in a whole program, so these tests give each step plain values.
"""

from unittest.mock import Mock

import pulumi
import pytest

from oxide_components import Cluster
from oxide_components.clients.hetzner.account import Account
from oxide_components.components import api_access
from oxide_components.components.addons import autoscaler, credentials
from oxide_components.components.assembly import outputs, rotation
from oxide_components.components.machine_config import config_report
from tests.support.recording import KUBECONFIG, prepare, record, resolve


def _is_secret(value):
    return resolve(pulumi.Output.from_input(value))[1]


def _cluster():
    clusters = []
    args = {"admin_cidrs": ["203.0.113.7/32"], "control_planes": 1, "workers": 0}
    record(lambda: clusters.append(Cluster("prod", args)))
    return clusters[0]


@pytest.mark.usefixtures("no_hetzner")
def test_the_outputs_join_and_kubeconfig_are_secret_as_a_whole(monkeypatch):
    monkeypatch.setattr(outputs, "for_export", lambda *_: {"kubeconfig": KUBECONFIG})
    monkeypatch.setattr(api_access, "secret_after", lambda *_: KUBECONFIG)

    cluster = _cluster()

    assert _is_secret(cluster.outputs["join"])
    assert _is_secret(cluster.outputs["kubeconfig"])


def test_a_kubeconfig_with_new_addresses_is_secret():
    prepare()
    access = Mock(_raw=KUBECONFIG, _cluster_name="prod")

    assert _is_secret(api_access.ApiAccess._kubeconfig(access, {"prod-cp-1": "203.0.113.1"}))


def test_the_config_file_of_the_autoscaler_is_secret():
    prepare()

    assert _is_secret(autoscaler._cluster_file([], "10.0.1.0/24"))


def test_the_hetzner_token_is_secret_before_the_kubernetes_sdk_gets_it(monkeypatch):
    declare = Mock(wraps=credentials.fixed_secret)
    monkeypatch.setattr(credentials, "fixed_secret", declare)
    account = Account(token="planted")

    record(lambda: credentials.hcloud_credentials("prod", account, 1, pulumi.ResourceOptions()))

    _, _, texts, _ = declare.call_args.args
    assert _is_secret(texts["token"])


def test_the_keyring_of_a_rotation_is_secret():
    prepare()
    keyring = pulumi.Output.from_input('{"stage": "2", "new": {}, "old": null}')
    authorities = Mock(keyring=keyring, id=pulumi.Output.from_input("id"))

    assert _is_secret(rotation._keyring_of(authorities, Mock(first_generation=2)))


def test_a_machine_config_that_oxide_config_has_read_is_secret(monkeypatch):
    prepare()
    monkeypatch.setattr(config_report.dry_run, "send", Mock())
    generate = Mock(return_value=pulumi.Output.from_input("machine: {token: planted}"))
    cluster = {"name": "prod", "machine_secrets": {}}
    node = config_report.NodeFacts(name="prod-db-1", pool="db")

    assert _is_secret(config_report.reported(generate, "worker", cluster, node, []))
