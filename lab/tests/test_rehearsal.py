"""How a rehearsal reads a user's stack and reports on its nodes."""

import json
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml

from lab.errors import LabError
from lab.node_events import Event
from lab.rehearsal import containers, outcome, real_stack, stand_ins
from oxide_components.settings.safe_defaults import SAFE_DEFAULTS

CLUSTER = {"type": "oxide:index:ClusterIdentity", "outputs": {"cluster_name": "prod"}}
NODE, CANARY = (
    {"type": "oxide:index:Node", "outputs": {"node_name": name, "talos_version": version}}
    for name, version in (("prod-cp-1", "v1.13.9"), ("prod-worker-1", "v1.13.10"))
)
KUBERNETES = {"type": "oxide:index:KubernetesVersion", "outputs": {"version": "1.35.4"}}
CONFIG = {
    "app:workers": {"value": "3", "secret": False},
    "app:cilium": {"secret": True},
    "aws:region": {"value": "eu", "secret": False},
    "hcloud:token": {"secret": True},
}


class FakePulumi:
    """Responds like `pulumi`, with secrets hidden."""

    def __init__(self, resources: list[Any], result: str = "succeeded") -> None:
        self.history = [{"kind": "update", "result": result, "config": CONFIG}]
        self.answers = {"history": self.history, "config": CONFIG}
        self.answers["export"] = {"deployment": {"resources": resources}}

    def stack_name(self) -> str:
        return "me/app/prod"

    def read(self, *arguments: str) -> str:
        return json.dumps(next(v for k, v in self.answers.items() if k in arguments))


@pytest.fixture(autouse=True)
def _project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    secret = {"secure": "v1:planted"}
    cilium = {"version": "1.20.5", "values": {"key": secret, "list": ["a", secret]}}
    Path("Pulumi.yaml").write_text("name: app")
    Path("Pulumi.prod.yaml").write_text(yaml.safe_dump({"config": {"app:cilium": cilium}}))


def _read(*resources: Mapping[str, Any], **options: str) -> real_stack.RealStack:
    pulumi: Any = FakePulumi(list(resources), **options)
    return real_stack.read(pulumi)


def test_secrets_get_placeholders_and_unrehearsed_settings_are_listed() -> None:
    real = _read(CLUSTER, CANARY, NODE, KUBERNETES)

    values = real.recorded["cilium"]["values"]
    assert real.recorded == real.wanted
    assert real.recorded["workers"] == "3"
    assert (len(values["key"]), values["list"]) == (44, ["a"])
    assert "planted" not in str(real)
    assert real.nodes == {"prod-cp-1", "prod-worker-1"}
    assert real.versions == {"talosVersion": "v1.13.9", "kubernetesVersion": "1.35.4"}
    assert real.unknown == ["secrets in app:cilium", "aws:region"]


@pytest.mark.parametrize(
    ("resources", "result", "clusters"),
    [
        ([CLUSTER, NODE, KUBERNETES], "failed", "no deployed cluster"),
        ([NODE], "succeeded", "no deployed cluster"),
        ([CLUSTER, CLUSTER, NODE, KUBERNETES], "succeeded", "prod, prod"),
    ],
    ids=["no successful update", "no cluster", "several clusters"],
)
def test_a_stack_without_exactly_one_deployed_cluster_is_rejected(
    resources: list[Any], result: str, clusters: str
) -> None:
    with pytest.raises(LabError, match=f"needs a stack with one cluster: prod has {clusters}$"):
        _read(*resources, result=result)


def test_settings_that_need_an_external_service_are_omitted_and_listed() -> None:
    unknown: list[str] = []
    settings = {
        "backup": '{"bucket": {"endpoint": "https://s3.example.com"}, "directory": "/mine"}',
        "network": {"publicNodes": "none", "cidr": "10.1.0.0/16"},
        "addons": {"csi": "true", "cloudController": False},
    }
    adapted = stand_ins.adapt_to_lab(settings, unknown)

    assert unknown == ["backup.bucket", "network.publicNodes"]
    assert adapted["network"] == {"cidr": "10.1.0.0/16"}
    assert adapted["backup"] == {"directory": "etcd-snapshots"}
    assert adapted["addons"]["csi"]["chart"] == "./lab/charts/hcloud-csi"
    assert adapted["addons"]["cloudController"] is False


def test_workloads_are_reduced_to_their_scheduling_fields(tmp_path: Path) -> None:
    container = {"name": "db", "image": "postgres", "env": [{"name": "PASSWORD", "value": "x"}]}
    pod = {"containers": [container], "serviceAccountName": "db", "nodeSelector": {"disk": "ssd"}}
    spec = {"template": {"spec": pod}, "volumeClaimTemplates": [{}]}
    items = [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}},
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec},
    ]
    file = tmp_path / "apps.yaml"
    file.write_text(yaml.safe_dump({"kind": "List", "items": items}))
    (adapted,) = stand_ins.objects(file)

    assert adapted["metadata"] == {"name": "db", "namespace": "default"}
    assert adapted["spec"]["template"]["spec"] == {
        "containers": [{"name": "db", "image": "postgres", "resources": None}],
        "nodeSelector": {"disk": "ssd"},
    }


def test_the_outcome_table_shows_node_order_downtime_and_errors(tmp_path: Path) -> None:
    def event(second: int, node: str, kind: str) -> Event:
        time = datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=second)
        return Event(second, time, node, kind, "")

    urn = "urn:pulumi:prod::oxide::oxide:index:Node::cluster-worker-10"
    text = "<{%reset%}>1 error occurred:\n\t* not drained: pod default/web. The remaining nodes were not changed."
    errors = [
        {"urn": urn, "severity": "error", "message": text},
        {"severity": "error", "message": "update failed"},
    ]
    log = tmp_path / "events.json"
    log.write_text("\n".join(json.dumps({"diagnosticEvent": error}) for error in errors))
    names = ["prod-worker-1", "prod-worker-10", "prod-worker-11"]
    refused = outcome.refusals(log, "prod", names)
    events = [
        *(event(1, "prod-worker-1", "cordon"), event(3, "prod-worker-1", "reboot-begin")),
        *(event(9, "prod-worker-1", "uncordon"), event(10, "prod-worker-10", "cordon")),
    ]

    assert refused == [("prod-worker-10", "not drained: pod default/web")]
    rows = outcome.table(names, events, dict(refused)).splitlines()[1:]
    assert [" ".join(row.split()) for row in rows] == [
        "1 prod-worker-1 drained and rebooted 8 s",
        "2 prod-worker-10 not drained still not drained: pod default/web",
        "3 prod-worker-11 not reached",
    ]


def test_manifests_for_real_nodes_lose_cluster_specific_fields(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(containers, "_is_reachable", lambda registry: registry == "ghcr.io")
    claim = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    pod = {
        "containers": [
            {"name": "app", "image": "ghcr.io/me/app:1", "env": [{"name": "A", "value": "b"}]},
            {"name": "db", "image": "postgres", "livenessProbe": {"exec": {"command": ["ready"]}}},
        ],
        "imagePullSecrets": [{"name": "mine"}],
        "volumes": [claim],
    }
    metadata = {"name": "shop", "namespace": "shop", "uid": "1", "labels": {"app": "shop"}}
    replaced = set[str]()
    adapted = containers.adapt_to_lab(
        {"kind": "StatefulSet", "metadata": metadata, "spec": {"template": {"spec": pod}}}, replaced
    )

    assert adapted["metadata"] == {key: metadata[key] for key in ("name", "namespace", "labels")}
    pod_spec = adapted["spec"]["template"]["spec"]
    assert pod_spec["volumes"] == [{"name": "data", "emptyDir": {}}]
    assert pod_spec["containers"] == [
        pod["containers"][0],
        {"name": "db", "image": "lab/box:1", "command": ["/bin/wait"]},
    ]
    assert replaced == {"postgres"}
    for kind, name in (("Node", "a"), ("ConfigMap", "kube-root-ca.crt")):
        assert containers.adapt_to_lab({"kind": kind, "metadata": {"name": name}}, replaced) == {}
    service = {"kind": "Service", "metadata": {"name": "shop"}}
    spec = {"type": "LoadBalancer", "clusterIP": "10.0.8.7", "ports": [{"port": 80}]}
    assert containers.adapt_to_lab({**service, "spec": spec}, replaced)["spec"] == {
        "type": "NodePort",
        "ports": [{"port": 80}],
    }


def test_the_copy_of_an_unencrypted_cluster_is_encrypted_only_by_its_settings() -> None:
    settings = stand_ins.adapt_to_lab({"cilium": {"encryption": "ipsec"}}, [])
    of_new_cluster = stand_ins.adapt_to_lab({}, [])

    stand_ins.keep_unencrypted(settings, ())
    stand_ins.keep_unencrypted(of_new_cluster, SAFE_DEFAULTS)

    assert settings["cilium"]["encryption"] == "ipsec"
    assert settings["talos"] == dict.fromkeys(
        ("diskEncryption", "workloadIsolation", "filesystemTrim"), False
    )
    assert of_new_cluster == stand_ins.adapt_to_lab({}, [])
