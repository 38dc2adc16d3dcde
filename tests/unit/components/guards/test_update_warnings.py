"""
The messages of a preview that creates a cluster, turns off a protection, or overwrites a manual
change at Hetzner. Each test declares a cluster twice, and compares the inputs as the engine does.
"""

import json
import re
from collections.abc import Iterator
from copy import deepcopy
from functools import cache
from types import SimpleNamespace
from typing import Any

import pulumi
import pytest
import yaml
from hcloud.firewalls import FirewallRule

from oxide_components import Cluster
from oxide_components.clients.hetzner.api import FIREWALL, KINDS, SERVER
from oxide_components.cluster.identity.protections import PROTECTIONS
from oxide_components.components.guards import update_warnings as hooks
from oxide_components.engine.properties import load
from oxide_components.plugin import load_life_cycles, update_warnings
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support import production_example
from tests.support.recording import record, resolve
from tests.support.stack_values import raw

BUCKET = json.loads(production_example.settings()["backup"])["bucket"]
EGRESS = [
    {"direction": "out", "protocol": protocol, "port": "any", "destinationCidrs": ["0.0.0.0/0"]}
    for protocol in ("tcp", "udp")
]
SMALL = {"controlPlanes": 1, "workers": 1, "adminCidrs": ["203.0.113.0/28"]}


class Program:
    """The resources and hooks of a cluster with these settings."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self.hooks: dict[tuple[str, str], list[Any]] = {}
        config = ClusterConfig.parse(raw(SMALL | settings), secret_keys=["backup"], stack="demo")

        def record_hooks(args: pulumi.ResourceTransformationArgs) -> None:
            bound = args.opts.hooks or pulumi.ResourceHookBinding()
            hooks = [*(bound.before_create or ()), *(bound.before_update or ())]
            self.hooks[args.type_, args.name] = [
                hook for hook in hooks if hook.opts and hook.opts.on_dry_run
            ]

        def build() -> None:
            pulumi.runtime.register_stack_transformation(record_hooks)
            Cluster("cluster", config)

        recorder = record(build)
        self.inputs = {
            (resource.type, resource.name): resource.inputs for resource in recorder.registrations
        }

    def run_hooks(self, key: tuple[str, str], olds: Any, news: Any) -> None:
        kind, name = key
        urn = f"urn:pulumi:demo::shop::{kind}::{name}"
        for hook in self.hooks.get(key, ()):
            args = pulumi.ResourceHookArgs(urn, "1", name, kind, news, olds)
            resolve(pulumi.Output.from_input(hook(args)))


def _state(settings: dict[str, Any]) -> dict[tuple[str, str], Any]:
    """The inputs that an update with these settings has stored."""
    return deepcopy(_inputs(json.dumps(settings)))


@cache
def _inputs(settings: str) -> dict[tuple[str, str], Any]:
    return Program(json.loads(settings)).inputs


class Preview:
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.messages: list[str] = []
        self.at_hetzner: dict[str, list[Any] | None] = {}
        monkeypatch.setenv("HCLOUD_TOKEN", "planted")
        monkeypatch.setattr(pulumi.log, "info", lambda text, *_: self.messages.append(text))
        monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: self._warn(text))
        monkeypatch.setattr(hooks, "existing", self._existing)

    def of_change(self, before: dict[str, Any], after: dict[str, Any]) -> list[str]:
        return self.of_update(_state(before), Program(after))

    def of_update(self, state: dict[tuple[str, str], Any], program: Program) -> list[str]:
        self.messages.clear()
        for key, news in program.inputs.items():
            olds = state.get(key)
            if olds is None or olds == news:
                continue
            if life_cycle := load_life_cycles().get(key[0]):
                both = (load(life_cycle.kind, inputs) for inputs in (olds, news))
                for text in update_warnings(key[0], *both):
                    self._warn(text)
            else:
                program.run_hooks(key, olds, news)
        return list(dict.fromkeys(self.messages))

    def _warn(self, text: str) -> None:
        self.messages.append(f"warning: {text}")

    async def _existing(self, _component: Any, kind: str) -> list[Any] | None:
        return self.at_hetzner.get(kind, [])


@pytest.fixture
def preview(monkeypatch: pytest.MonkeyPatch) -> Iterator[Preview]:
    yield Preview(monkeypatch)
    pulumi.runtime.set_all_config({})


AGAINST_DELETION = ("deletionProtection", "deleteVolumes")
_ENCRYPTED = {"addons.csi.encryptedStorageClass": True}
_PUBLIC = {"api.allowPublic": True}
_WAIT = [{"resource": "statefulsets", "namespace": "a", "jsonPath": ".status.ready", "value": "3"}]
CHANGES = {
    "talos.diskEncryption": ({"talos.diskEncryption": True}, {}),
    "talos.workloadIsolation": ({"talos.workloadIsolation": True}, {}),
    "talos.signedKubeletCertificates": ({"talos.signedKubeletCertificates": True}, {}),
    "cilium.encryption": ({"cilium.encryption": "ipsec"}, {}),
    "addons.csi.encryptedStorageClass": (_ENCRYPTED, {"addons.csi": True}),
    "addons.csi.reclaimPolicy": ({"addons.csi": True}, {"addons.csi.reclaimPolicy": "Delete"}),
    "addons.csi.defaultStorageClass": (
        {**_ENCRYPTED, "addons.csi.defaultStorageClass": "hcloud-volumes-encrypted"},
        _ENCRYPTED,
    ),
    "deletionProtection": ({}, {"deletionProtection": False}),
    "deleteVolumes": ({}, {"deleteVolumes": True}),
    "backup.schedule": (
        {"backup.bucket": BUCKET, "backup.schedule": "0 3 * * *"},
        {"backup.bucket": BUCKET},
    ),
    "backup.bucket": ({"backup.bucket": BUCKET}, {}),
    "backup.bucket.agePublicKey": (
        {"backup.bucket": BUCKET},
        {"backup.bucket": {key: value for key, value in BUCKET.items() if key != "agePublicKey"}},
    ),
    "backup.directory": ({}, {"backup.directory": ""}),
    "rollout.waitFor": ({"rollout.waitFor": _WAIT}, {}),
    "adminCidrs": ({}, {"adminCidrs": ["203.0.113.0/24"]}),
    "api.loadBalancer": (
        {**_PUBLIC, "api.loadBalancer": "private"},
        {**_PUBLIC, "api.loadBalancer": "public"},
    ),
    "firewall.workerPorts": ({"firewall.workerPorts": [443]}, {}),
    "firewall.rules": ({"firewall.rules": EGRESS}, {}),
    "firewall.metadataAccess": ({}, {"firewall.metadataAccess": [{"namespace": "shop"}]}),
}


@pytest.mark.parametrize(
    "setting",
    [
        pytest.param(
            protection.setting,
            marks=() if protection.setting in AGAINST_DELETION else pytest.mark.slow,
        )
        for protection in PROTECTIONS
    ],
)
def test_only_turning_a_protection_off_is_a_warning(preview: Preview, setting: str) -> None:
    protected, unprotected = (Program(settings) for settings in CHANGES[setting])

    (warning,) = preview.of_update(protected.inputs, unprotected)

    assert re.match(rf"warning: \w+:{re.escape(setting)}: ", warning)
    assert preview.of_update(unprotected.inputs, protected) == []


@pytest.mark.parametrize(
    ("setting", "is_named"),
    [("deletionProtection", True), ("deleteVolumes", True), ("backup.bucket", False)],
)
def test_only_a_change_that_can_be_a_slip_gets_the_way_back(
    preview: Preview, setting: str, is_named: bool
) -> None:
    (warning,) = preview.of_change(*CHANGES[setting])

    assert ("; if that is not intended, " in warning) != is_named
    assert not warning.rstrip().endswith(";")


def test_switching_the_kind_of_encryption_causes_no_warning(preview: Preview) -> None:
    before = {"cilium.encryption": "wireguard"}
    after = {"cilium.encryption": "ipsec"}

    assert preview.of_change(before, after) == []


def test_secret_admin_cidrs_are_not_shown(preview: Preview) -> None:
    state = _state({})
    program = Program({"adminCidrs": ["198.51.100.7"]})
    for inputs in (props for (kind, _), props in program.inputs.items() if kind == FIREWALL):
        inputs["rules"] = pulumi.Output.secret(inputs["rules"])

    (warning,) = preview.of_update(state, program)

    assert warning.startswith("warning: shop:adminCidrs: [secret] gets access")


def test_an_unknown_input_is_not_taken_for_a_lost_protection(preview: Preview) -> None:
    state = Program({"cilium.encryption": "wireguard", "talos.diskEncryption": True}).inputs
    program = Program({})
    for inputs in program.inputs.values():
        unknown = inputs.keys() & {"rules", "values", "node_profiles", "labels"}
        inputs.update(dict.fromkeys(unknown, pulumi.UNKNOWN))

    assert preview.of_update(state, program) == []


@pytest.mark.slow
@pytest.mark.parametrize("first", [{}, {"workers": 0, "workerPools": [{"name": "a", "count": 1}]}])
def test_adding_the_first_worker_warns_that_control_planes_lose_ingress(
    preview: Preview, first: dict[str, Any]
) -> None:
    (warning,) = preview.of_change({"workers": 0}, first)

    assert "out of load balancers and closes firewall.workerPorts on them" in warning
    assert preview.of_change(first, {"workers": 3}) == []


def test_removing_the_last_worker_announces_the_ports_of_the_control_planes(
    preview: Preview,
) -> None:
    (warning,) = preview.of_change({}, {"workers": 0})

    assert "firewall.workerPorts: 80, 443 will be open to the internet" in warning


def _firewall(state: dict[tuple[str, str], Any], *added: FirewallRule) -> Any:
    """Keep only the control planes' firewall in `state`, and return it as Hetzner has it."""
    del state[FIREWALL, "cluster-firewall-worker"]
    inputs = state[FIREWALL, "cluster-firewall-control-plane"]
    rules = [
        FirewallRule(rule["direction"], rule["protocol"], rule["sourceIps"], rule["port"])
        for rule in inputs["rules"]
    ]
    return SimpleNamespace(id=1, labels=inputs["labels"], rules=[*rules, *added])


@pytest.mark.slow
@pytest.mark.parametrize(
    "rule",
    [
        FirewallRule("in", "tcp", ["0.0.0.0/0", "::/0"], "8883"),
        FirewallRule("in", "icmp", ["198.51.100.0/24"]),
        FirewallRule("out", "udp", [], "any", ["0.0.0.0/0"]),
    ],
)
def test_a_rule_from_the_console_is_named_and_the_fix_keeps_it(
    preview: Preview, rule: FirewallRule
) -> None:
    state = _state({})
    narrower = {"adminCidrs": ["203.0.113.7"]}
    preview.at_hetzner["firewall"] = [_firewall(state, rule)]

    (warning,) = preview.of_update(state, Program(narrower))

    assert warning.startswith(f"warning: this update removes the rule for {rule.protocol}")
    (entry,) = re.findall(r"add (\{.*\}) to firewall.rules", warning)
    rules = [yaml.safe_load(entry)]
    if rule.direction == "out":
        # A firewall with outbound rules must also allow TCP.
        rules.append({**EGRESS[0], "role": "controlPlane"})
    assert preview.of_update(state, Program({**narrower, "firewall.rules": rules})) == []


def test_the_warning_for_a_manual_api_rule_suggests_admin_cidrs(preview: Preview) -> None:
    state = _state({})
    rule = FirewallRule("in", "tcp", ["198.51.100.7/32"], "6443")
    preview.at_hetzner["firewall"] = [_firewall(state, rule)]

    (warning,) = preview.of_update(state, Program({"adminCidrs": ["203.0.113.7"]}))

    assert warning.endswith("to keep it, add 198.51.100.7/32 to adminCidrs")
    # The provider leaves the rules alone if only the labels change.
    state = {key: inputs for key, inputs in state.items() if key[0] == FIREWALL}
    assert preview.of_update(state, Program({"hetznerLabels": {"a": "b"}})) == []


def test_the_removal_of_a_rule_that_a_refresh_has_recorded_is_announced(preview: Preview) -> None:
    rule = {"protocol": "tcp", "port": 8883, "sourceCidrs": ["0.0.0.0/0"]}
    state = Program({"firewall.rules": [rule]}).inputs
    preview.at_hetzner["firewall"] = [_firewall(state)]

    (note,) = preview.of_update(state, Program({}))

    assert note.startswith("this update removes the rule for tcp 8883 from 0.0.0.0/0")


def test_labels_from_the_console_are_named_and_the_fix_keeps_them(preview: Preview) -> None:
    settings = {"api.loadBalancer": "private"}
    state = Program(settings).inputs
    kinds = {kind for token, kind in KINDS.items() if token != SERVER}
    preview.at_hetzner = {kind: [SimpleNamespace(id=1, labels={"team": "web"})] for kind in kinds}

    messages = preview.of_update(state, Program({**settings, "hetznerLabels": {"a": "b"}}))

    assert {
        kind for kind in kinds if any(f"added to the {kind} " in message for message in messages)
    } == kinds
    assert all(message.endswith('add {"team": "web"} to hetznerLabels') for message in messages)
    assert preview.of_update(state, Program({**settings, "hetznerLabels": {"team": "web"}})) == []


def test_updating_a_deleted_firewall_fails_and_advises_a_refresh(preview: Preview) -> None:
    preview.at_hetzner["network"] = [SimpleNamespace(id=1, labels={"cluster": "demo"})]

    with pytest.raises(pulumi.RunError, match=r"the firewall demo-.*`pulumi up --refresh`"):
        preview.of_change({}, {"adminCidrs": ["203.0.113.7"]})


def test_a_token_of_another_project_gets_no_advice_to_refresh(preview: Preview) -> None:
    preview.at_hetzner["firewall"] = [SimpleNamespace(id=2, labels={"cluster": "other"})]

    assert preview.of_change({}, {"adminCidrs": ["203.0.113.7"]}) == []


def test_a_failed_check_for_manual_changes_is_a_warning(preview: Preview) -> None:
    preview.at_hetzner["firewall"] = None

    messages = preview.of_change({}, {"adminCidrs": ["203.0.113.7"]})

    assert messages[0].startswith("warning: could not check the firewall demo-")


def test_the_first_preview_lists_the_permanent_choices(
    preview: Preview, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = Program({"location": "hel1"})
    monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: True)
    preview.messages.clear()

    program.run_hooks(("oxide:index:ClusterIdentity", "cluster-identity"), None, {})

    (text,) = preview.messages
    assert text.splitlines() == [
        "demo is a new cluster. These choices are permanent (docs/production.md):",
        "  location: hel1, in the network zone eu-central",
        "  size: room for 32 nodes (podCidr 10.0.16.0/20)",
        "  public IP addresses: all nodes (network.publicNodes)",
        "  talos.diskEncryption: on (a change requires replacing every node)",
    ]


@pytest.mark.parametrize("description", ["Ingress on port range", "VPN for administrators"])
def test_a_users_rule_is_not_taken_for_oxides_by_its_description(
    preview: Preview, description: str
) -> None:
    common = {"description": description, "sourceCidrs": ["198.51.100.0/24"]}
    kinds = [{"protocol": "icmp"}, {"port": "8000-8100"}, {"port": "6443"}]
    rules = [{"protocol": "tcp", **common, **kind} for kind in kinds]

    assert preview.of_change({}, {"firewall.rules": rules}) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "unusual_input", ["text", 7, [None], [{"sourceIps": pulumi.UNKNOWN}], {"a": None}]
)
def test_an_unusual_input_neither_fails_the_update_nor_hides_another_warning(
    preview: Preview, unusual_input: Any
) -> None:
    state = _state({})
    program = Program({"deletionProtection": False})
    preview.at_hetzner["firewall"] = [_firewall(state)]
    for key, inputs in program.inputs.items():
        if key[0] == FIREWALL or not key[0].startswith("hcloud:"):
            names = inputs.keys() & {"rules", "values", "spec", "node_profiles"}
            inputs.update(dict.fromkeys(names, unusual_input))

    (warning,) = preview.of_update(state, program)

    assert "deletionProtection" in warning
