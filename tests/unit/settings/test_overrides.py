"""`load_config(overrides=...)` merges a program's arguments over the stack's settings."""

import dataclasses
import json
import operator
from typing import Any

import pulumi
import pytest

import oxide_components as oxide
from oxide_components import testing
from oxide_components.engine.wording import worded
from oxide_components.settings.catalogue import Hetzner
from oxide_components.settings.outputs import pending_paths
from oxide_components.settings.schema.declaration import from_program
from tests.support.catalogue import OFFERS

OFFICE = ["198.51.100.0/24"]
SMALL = {"controlPlanes": 1, "workers": 0}
SECRET = {"secure": "ciphertext"}
"""A value of the stack that `testing.run` decrypts to `mock-secret`."""
BUCKET = {"endpoint": "https://s3.example.com", "bucket": "etcd", "accessKey": "id"}
DB = {"name": "db", "count": 1}
WEB = {"name": "web", "count": 1}
AUTOSCALED = {"name": "burst", "autoscale": {"max": 2}}
PATCH = {"machine": {"sysctls": {"vm.swappiness": "1"}}}


def _output(value: Any) -> Any:
    return pulumi.Output.from_input(value)


def _loaded(stack: dict[str, Any], overrides: Any) -> Any:
    """Return the settings after the last pass. `overrides` is a function if it has Outputs."""
    results = []

    def program() -> None:
        config = oxide.load_config(overrides=overrides() if callable(overrides) else overrides)
        config.once_validated(results.append)

    testing.run(program, config=stack)
    return results[0]


def _problems(stack: dict[str, Any], overrides: Any) -> list[str]:
    with pytest.raises(pulumi.RunError) as failure:
        _loaded(stack, overrides)
    return str(failure.value).split("\n  ")[1:]


def _hidden(stack: dict[str, Any], overrides: Any) -> list[str]:
    warnings = _loaded(stack, overrides).warnings
    return [text.partition(": ")[0] for text in warnings if "is ignored" in text]


def _declared(stack: dict[str, Any], overrides: Any) -> testing.Recorder:
    def program() -> None:
        oxide.Cluster("cluster", oxide.load_config(overrides=overrides()))

    return testing.run(program, config=SMALL | stack)


def test_mappings_merge_and_other_values_replace() -> None:
    stack = {
        "workers": 5,
        "location": "nbg1",
        "talos": {"workloadIsolation": True, "patches": {"all": [PATCH]}},
        "hetznerLabels": "team=shop",
        "cilium": {"values": {"debug": {"enabled": True}}},
        "workerPools": [{"name": "old", "count": 1}],
    }
    overrides = {
        "location": None,
        "talos": {"workload_isolation": None, "patches": {"control_planes": [PATCH]}},
        "hetzner_labels": {"cost_center": "7"},
        "cilium": {"values": {"debug": {"verbose": None}}},
        "worker_pools": [{"name": "new", "count": 1, "server_type": "cx33"}],
    }

    config = _loaded(stack, overrides)

    assert (config.workers, config.location, config.talos.workload_isolation) == (5, "nbg1", True)
    assert config.talos.patches.all == config.talos.patches.control_planes != ()
    assert config.hetzner_labels == {"team": "shop", "cost_center": "7"}
    assert config.cilium.values == {"debug": {"enabled": True, "verbose": None}}
    assert [(pool.name, pool.server_type) for pool in config.worker_pools] == [("new", "cx33")]


def test_an_output_that_resolves_to_a_mapping_merges_too() -> None:
    config = _loaded({"hetznerLabels": {"a": "1"}}, lambda: {"hetzner_labels": _output({"b": "2"})})

    assert (config.hetzner_labels, config.warnings) == ({"a": "1", "b": "2"}, ())


@pytest.mark.parametrize(
    ("stored", "given"), [({"version": "3.13.0"}, True), (True, {"version": "3.13.0"})]
)
def test_true_keeps_the_settings_of_an_add_on(stored: Any, given: Any) -> None:
    config = _loaded({"addons": {"metricsServer": stored}}, {"addons": {"metrics_server": given}})

    assert (config.addons.metrics_server.version, config.warnings) == ("3.13.0", ())


@pytest.mark.parametrize("wrap", [str, pulumi.Output.secret])
def test_a_required_setting_may_come_from_the_overrides_alone(wrap: Any) -> None:
    stack = {"backup": {"bucket": BUCKET}}

    config = _loaded(stack, lambda: {"backup": {"bucket": {"secret_key": wrap("planted")}}})

    assert (config.backup.bucket.bucket, config.backup.bucket.secret_key) == ("etcd", "planted")


def test_a_secret_override_does_not_excuse_a_plain_key_in_the_stack() -> None:
    stack = {"backup": {"bucket": BUCKET | {"secretKey": "planted"}}}

    (problem,) = _problems(
        stack, lambda: {"backup": {"bucket": {"prefix": pulumi.Output.secret("a")}}}
    )

    assert problem.startswith("project:backup.bucket.secretKey: [secret] is stored in plain text")


def test_each_problem_names_where_its_value_was_given() -> None:
    stack = {"serviceCidr": "10.96.0.1/12", "talos": {"filesystemTrim": "often"}}
    overrides = {"pod_cidr": "10.0.128.1/17", "talos": {"disk_encription": True}}

    pods, services, unknown, trim = _problems(stack, overrides)

    assert pods == "overrides:pod_cidr: 10.0.128.1/17 has host bits set; write 10.0.128.0/17"
    assert services.startswith("project:serviceCidr: ")
    assert services.endswith("`pulumi config set serviceCidr 10.96.0.0/12`")
    assert unknown.startswith("overrides:talos.disk_encription: ")
    assert unknown.endswith("did you mean talos.disk_encryption?")
    assert trim.startswith("project:talos.filesystemTrim: ")


@pytest.mark.parametrize(
    "overrides",
    [{"cilium": {"values": {"hubble.enabled": True}}}, {"talos.disk_encryption": True}, {1: 2}],
)
def test_a_key_that_is_not_a_word_is_named_as_an_override(overrides: Any) -> None:
    (problem,) = _problems({"cilium": {"values": {"debug": {"enabled": True}}}}, overrides)

    assert problem.startswith("overrides:")
    assert "--path" not in problem
    assert "pulumi config" not in problem


def test_a_problem_of_the_stack_suggests_no_command_for_an_override() -> None:
    stack = {"cilium": {"values": {"gatewayAPI": {"enabled": True}}}}

    problem, *_ = _problems(stack, {"cilium": {"gateway_api": False}})

    assert problem.startswith("project:cilium.values.gatewayAPI.enabled: ")
    assert problem.endswith("or set overrides.cilium.gateway_api to true")


@pytest.mark.parametrize(
    ("overrides", "expected"),
    [
        (lambda: {"admin_cidrs": [_output("office")]}, "overrides:admin_cidrs[0]: office "),
        (lambda: {"admin_cidrs": _output(None)}, "overrides:admin_cidrs: an Output has resolved"),
        (lambda: {"admin_cidrs": pulumi.Output.secret(OFFICE)}, "overrides:admin_cidrs: [secret] "),
        (lambda: {"workers": _output(1)}, "overrides:workers: an Output is not supported"),
        (lambda: {"talos": _output({})}, "overrides:talos: an Output is not supported"),
        (lambda: {"workers": object()}, "overrides:workers: contains a value of the unsupported"),
    ],
)
def test_an_invalid_output_is_rejected(overrides: Any, expected: str) -> None:
    (problem,) = _problems({}, overrides)

    assert problem.startswith(expected)
    assert "pulumi config" not in problem


def test_an_override_does_not_drop_a_malformed_group_of_the_stack() -> None:
    (problem,) = _problems({"talos": "{patches: ["}, {"talos": {"disk_encryption": True}})

    assert problem.startswith("project:talos: ")


@pytest.mark.parametrize(
    ("stack", "overrides", "path"),
    [
        ({"workers": 5}, {"workers": 3}, "workers"),
        ({"adminCidrs": ["192.0.2.1"]}, lambda: {"admin_cidrs": _output(OFFICE)}, "adminCidrs"),
        ({"adminCidrs": [SECRET]}, {"admin_cidrs": OFFICE}, "adminCidrs"),
        ({"hetznerLabels": {"a": "1"}}, {"hetzner_labels": {"a": "2"}}, "hetznerLabels.a"),
        ({"addons": {"csi": {"version": "2.18.0"}}}, {"addons": {"csi": False}}, "addons.csi"),
        ({"addons": {"csi": False}}, {"addons": {"csi": {}}}, "addons.csi"),
        (
            {"talos": {"patches": {"all": [PATCH]}}},
            {"talos": {"patches": {"all": []}}},
            "talos.patches.all",
        ),
    ],
)
def test_a_hidden_value_is_reported(stack: Any, overrides: Any, path: str) -> None:
    assert _hidden(stack, overrides) == [f"project:{path}"]


@pytest.mark.parametrize(
    ("stack", "overrides"),
    [
        ({"workers": "3", "location": "NBG1"}, {"workers": 3, "location": "nbg1"}),
        ({"adminCidrs": "192.0.2.1"}, lambda: {"admin_cidrs": [_output("192.0.2.1/32")]}),
        ({"apiHostname": ""}, {"api_hostname": "api.example.com"}),
        ({"talos": {"workloadIsolation": True}}, {"talos": {"disk_encryption": True}}),
        ({"cilium": {"values": {"a": "true"}}}, {"cilium": {"values": {"a": True}}}),
        (
            {"workerPools": [{"name": "a", "count": 1, "serverType": "cx33"}]},
            {"worker_pools": [{"name": "a", "count": 1, "server_type": "cx33"}]},
        ),
    ],
)
def test_an_equal_or_missing_value_is_not_reported(stack: Any, overrides: Any) -> None:
    assert _hidden(stack, overrides) == []


def test_a_default_of_the_project_is_reported_only_if_the_stack_sets_it(tmp_path) -> None:
    (tmp_path / "Pulumi.yaml").write_text("{name: shop, config: {addons.metricsServer: true}}")
    (tmp_path / "Pulumi.silent.yaml").write_text("config: {shop:workers: 0}")
    (tmp_path / "Pulumi.set.yaml").write_text("config: {shop:addons: {metricsServer: true}}")
    program = tmp_path / "__main__.py"
    program.write_text(
        "import pulumi, oxide_components as oxide\n"
        "config = oxide.load_config(overrides={'addons': {'metrics_server': False}})\n"
        "pulumi.export('count', len(config.warnings))"
    )

    runs = [testing.run(program, stack=stack) for stack in (None, "silent", "set")]

    assert [run.outputs["count"] for run in runs] == [0, 0, 1]


def test_secrets_stay_secret_and_the_preview_warns_of_a_hidden_one() -> None:
    def overrides() -> Any:
        patch = {"machine": {"env": {"TOKEN": pulumi.Output.secret("planted-token")}}}
        values = {"password": pulumi.Output.secret("planted-token")}
        return {"cilium": {"values": values}, "talos": {"patches": {"all": [patch]}}}

    stack = _declared({"cilium": {"values": {"password": SECRET}}}, overrides)

    (warning,) = stack.warnings
    assert warning.startswith("project:cilium.values.[secret]: is ignored, because")
    with_secret = [
        key in resource.secret_inputs
        for resource in stack.registrations
        for key, value in resource.inputs.items()
        if "planted-token" in str(value)
    ]
    assert set(with_secret) == {True}


def test_an_unknown_output_leaves_the_other_settings_known() -> None:
    def overrides() -> Any:
        return {"admin_cidrs": [_output("").apply(lambda _: pulumi.UNKNOWN)]}

    config = _loaded({"workers": 5, "adminCidrs": OFFICE}, overrides)

    assert (config.workers, pending_paths(config)) == (5, ["adminCidrs"])
    assert config.warnings[0].startswith("project:adminCidrs: is ignored")


def test_an_override_does_not_silently_cancel_a_restore() -> None:
    with pytest.raises(pulumi.RunError, match=r"nothing.* overrides\.backup\.restore_from in"):
        _declared({"backup": {"restoreFrom": "a.db"}}, lambda: {"backup": {"restore_from": ""}})


def test_the_provider_and_the_commands_name_only_overrides_as_arguments() -> None:
    stack = _declared({}, lambda: {"admin_cidrs": _output(OFFICE)})
    form = stack.named("cluster-oxide").inputs["settings_form"]
    message = (
        "oxide:adminCidrs: a; run `pulumi config set adminCidrs b`. "
        "oxide:podCidr: c; run `pulumi config set podCidr d`"
    )

    assert worded(message, "urn:pulumi:prod::shop::a::b", form=form) == (
        "overrides:admin_cidrs: a; set overrides.admin_cidrs to b. "
        "shop:podCidr: c; run `pulumi config set podCidr d`"
    )


@pytest.mark.parametrize(
    "attempt",
    [
        lambda load: {**load(), "workers": 1},
        lambda load: dict(load(), workers=1),
        lambda load: load() | {"workers": 1},
        lambda load: {"workers": 1} | load(),
        lambda load: load().update(workers=1),
        lambda load: load().with_values(admin_cidrs=_output(OFFICE)),
        lambda load: dataclasses.replace(load(), workers=1),
        lambda load: operator.setitem(load(), "workers", 1),
        lambda load: setattr(load(), "workers", 1),
        lambda load: load({"workers": 1}),
        lambda load: load(overrides=_output({"workers": 1})),
    ],
)
def test_other_ways_to_change_a_setting_lead_to_overrides(attempt: Any) -> None:
    with pytest.raises(pulumi.RunError, match=r"use load_config\(overrides="):
        testing.run(lambda: attempt(oxide.load_config))


@pytest.mark.parametrize(
    ("stack", "overrides", "is_refused"),
    [
        ({"workerPools": [DB]}, {"worker_pools": [WEB]}, True),
        ({"workerPools": [AUTOSCALED]}, {"worker_pools": [WEB]}, True),
        ({"workerPools": [DB]}, {"worker_pools": [DB, WEB]}, False),
        ({"workerPools": [DB]}, {"worker_pools": [DB | {"count": 0}]}, False),
        ({"workerPools": [DB | {"name": "new"}]}, {"worker_pools": [WEB]}, False),
        ({}, {"worker_pools": [WEB]}, False),
    ],
)
def test_an_override_does_not_delete_a_pool_that_the_stack_still_lists(
    monkeypatch: pytest.MonkeyPatch, stack: Any, overrides: Any, is_refused: bool
) -> None:
    servers = frozenset({"prod-cp-1", "prod-db-1", "prod-burst-7d1f0a"})
    monkeypatch.setattr(Hetzner, "look", lambda *_: dataclasses.replace(OFFERS, servers=servers))
    values = {key: json.dumps(value) for key, value in (SMALL | stack).items()}
    given = from_program("overrides", overrides)

    def parse() -> Any:
        hetzner = Hetzner(token="planted", endpoint=None)
        return oxide.ClusterConfig.parse(values, overrides=given, stack="prod", hetzner=hetzner)

    if is_refused:
        with pytest.raises(
            oxide.ConfigError, match=r"overrides:worker_pools: .*prod-\S+ would be deleted"
        ):
            parse()
    else:
        assert parse().worker_pools
