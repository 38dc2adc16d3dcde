"""The provider plugin in a separate process, called as the engine calls it."""

import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, get_type_hints

import grpc
import pytest
from google.protobuf import empty_pb2, json_format, struct_pb2
from pulumi._types import resource_types
from pulumi.runtime import rpc
from pulumi.runtime.proto import provider_pb2, provider_pb2_grpc, status_pb2
from pulumi.runtime.rpc import UNKNOWN

import oxide_components
from oxide_components.engine.properties import SECRET, load
from oxide_components.engine.resource import Resource
from oxide_components.provider.resource_types import LIFE_CYCLES, RESOURCES
from tests.support.certificates import kubeconfig
from tests.support.fakes.pulumi.dict_life_cycle import with_placeholders
from tests.support.recording import record

_TOY = """
from dataclasses import dataclass, replace
from typing import Any

from oxide_components import plugin
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.common.process.progress import wait_until
from oxide_components.engine.properties import Properties
from oxide_components.errors import OxideError

@dataclass(frozen=True, kw_only=True)
class ThingProps(Properties):
    size: Any = None
    list: tuple[dict[str, str | None], ...] | None = None
    nodes: int | None = None
    cluster_name: str | None = None
    kubeconfig: str | None = None
    talosconfig: str | None = None
    etcd_snapshot_bucket: str | None = None

    @property
    def id(self):
        return self.kubeconfig or "id"

class Thing(LifeCycle[ThingProps]):
    def create(self, props):
        if props.size == "half":
            raise UnfinishedError("nodes: ä ö 日本", replace(props, size=3.0, list=[{"a": None}]))
        if props.size == "refused":
            raise OxideError("etcd on 10.0.0.11: no answer")
        if props.size == "slow":
            wait_until("the thing", None, 60, lambda: "it is slow", interval=0.05)
        return props
    def update(self, olds, news):
        raise UnfinishedError("it broke", replace(news, size=olds.size))

class Node(LifeCycle[ThingProps]):
    shares_credentials = True
    def read(self, props):
        return replace(props, size=props.kubeconfig + props.talosconfig)

class Gate(LifeCycle[ThingProps]):
    pass

class Version(LifeCycle[ThingProps]):
    def read(self, props):
        return replace(props, size=props.kubeconfig)
    def diff(self, olds, news):
        return olds.kubeconfig != news.kubeconfig

class Newest(LifeCycle[ThingProps]):
    reads_inputs = True

def check_destroy(urn, run):
    if run.is_protected:
        raise OxideError(f"{urn} is protected")

plugin.check_destroy = check_destroy
plugin.main(lambda: {
    "toy:index:Thing": Thing(),
    "toy:index:Node": Node(),
    "toy:index:Gate": Gate(),
    "toy:index:Version": Version(),
    "toy:index:Newest": Newest(),
})
"""

_URN = "urn:pulumi:s::p::x:index:Parent$toy:index:Thing::thing"


@contextmanager
def _plugin_port(*command: str) -> Iterator[str]:
    """Run a plugin whose engine is only a listening port."""
    with socket.create_server(("127.0.0.1", 0)) as engine:
        address = f"127.0.0.1:{engine.getsockname()[1]}"
        with subprocess.Popen(
            [sys.executable, *command, address], stdout=subprocess.PIPE, text=True
        ) as process:
            assert process.stdout is not None
            port = process.stdout.readline().strip()
            try:
                yield port
            finally:
                process.terminate()
                assert process.wait(timeout=10) == 0


@contextmanager
def _serving(*command: str) -> Iterator[provider_pb2_grpc.ResourceProviderStub]:
    with _plugin_port(*command) as port, grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        yield provider_pb2_grpc.ResourceProviderStub(channel)


@pytest.fixture(scope="module")
def toy() -> Iterator[provider_pb2_grpc.ResourceProviderStub]:
    with _serving("-c", _TOY) as provider:
        yield provider


def _struct(**values: Any) -> struct_pb2.Struct:
    struct = struct_pb2.Struct()
    struct.update(values)
    return struct


def _create(provider: Any, size: str) -> Any:
    request = provider_pb2.CreateRequest(urn=_URN, properties=_struct(size=size))
    return provider.Create(request, timeout=30)


def _partial_state(error: Any) -> provider_pb2.ErrorResourceInitFailed:
    """The partial state that an error tells the engine to save."""
    status = status_pb2.Status.FromString(
        dict(error.trailing_metadata())["grpc-status-details-bin"]
    )
    failed = provider_pb2.ErrorResourceInitFailed()
    assert status.details[0].Unpack(failed)
    assert status.message == error.details()
    return failed


def test_create_returns_the_properties_without_the_urn(toy: Any) -> None:
    created = _create(toy, "small")

    assert (created.id, dict(created.properties)) == ("id", {"size": "small"})


def test_an_unfinished_create_returns_its_partial_state(toy: Any) -> None:
    with pytest.raises(grpc.RpcError) as caught:
        _create(toy, "half")

    failed = _partial_state(caught.value)
    assert (failed.id, list(failed.reasons)) == ("id", ["nodes: ä ö 日本"])
    assert json_format.MessageToDict(failed.properties) == {"size": 3.0, "list": [{"a": None}]}


def test_an_unfinished_update_returns_its_partial_state(toy: Any) -> None:
    request = provider_pb2.UpdateRequest(
        urn=_URN, id="id", olds=_struct(size="old"), news=_struct(size="new")
    )
    with pytest.raises(grpc.RpcError) as caught:
        toy.Update(request, timeout=30)

    failed = _partial_state(caught.value)
    assert (failed.id, list(failed.reasons)) == ("id", ["it broke"])
    assert dict(failed.properties) == {"size": "old"}


def test_an_error_is_one_line_without_traceback_or_type(toy: Any) -> None:
    with pytest.raises(grpc.RpcError) as caught:
        _create(toy, "refused")

    error: Any = caught.value
    assert error.details() == "etcd on 10.0.0.11: no answer"


def _urn(kind: str) -> str:
    return f"urn:pulumi:s::p::toy:index:{kind}::one"


def test_a_node_gets_credentials_that_are_not_stored_in_its_state(toy: Any) -> None:
    news = _struct(size="small", kubeconfig="k", talosconfig="t", etcd_snapshot_bucket="b")
    checked = toy.Check(provider_pb2.CheckRequest(urn=_urn("Node"), news=news), timeout=30)
    created = toy.Create(
        provider_pb2.CreateRequest(urn=_urn("Node"), properties=checked.inputs), timeout=30
    )

    assert dict(checked.inputs) == dict(created.properties) == {"size": "small"}
    assert created.id == "k"


def test_a_node_refresh_uses_the_current_credentials_of_its_cluster(toy: Any) -> None:
    def read(kind: str, inputs: Any, properties: Any) -> Any:
        urn = _urn(kind)
        return toy.Read.future(
            provider_pb2.ReadRequest(id="1", urn=urn, inputs=inputs, properties=properties)
        )

    node = _struct(cluster_name="demo")
    reading = read("Node", node, node)
    read("Gate", _struct(cluster_name="other", kubeconfig="x", talosconfig="x"), node).result(30)
    # Credentials renewed since the last update are only in the inputs.
    renewed = _struct(cluster_name="demo", kubeconfig="new", talosconfig="t")
    read("Gate", renewed, _struct(cluster_name="demo", kubeconfig="old")).result(30)
    refreshed = reading.result(30)

    assert dict(refreshed.properties) == {"cluster_name": "demo", "size": "newt"}


def test_renewed_credentials_replace_those_of_the_last_change(toy: Any) -> None:
    urn = _urn("Version")
    old = _struct(kubeconfig="old")
    new = _struct(kubeconfig="new")
    read = provider_pb2.ReadRequest(id="1", urn=urn, inputs=new, properties=old)
    diff = provider_pb2.DiffRequest(id="1", urn=urn, olds=old, old_inputs=new, news=new)

    assert toy.Read(read, timeout=30).properties["size"] == "new"
    assert toy.Diff(diff, timeout=30).changes == provider_pb2.DiffResponse.DIFF_NONE


def test_a_resource_that_a_failed_renewal_did_not_reach_gets_valid_credentials(toy: Any) -> None:
    def read(kind: str, text: str) -> Any:
        recorded = _struct(cluster_name="renewed", kubeconfig=text)
        return toy.Read.future(
            provider_pb2.ReadRequest(id="1", urn=_urn(kind), inputs=recorded, properties=recorded)
        )

    valid = kubeconfig(365)
    reading = read("Version", kubeconfig(-1))
    read("Gate", valid).result(30)

    assert reading.result(30).properties["size"] == valid


@pytest.mark.parametrize(("kind", "seen"), [("Gate", 1), ("Newest", 3)])
def test_a_refresh_starts_from_the_inputs_where_outputs_are_too_old(
    toy: Any, kind: str, seen: int
) -> None:
    inputs = _struct(nodes=3)
    outputs = _struct(nodes=1)
    request = provider_pb2.ReadRequest(id="1", urn=_urn(kind), inputs=inputs, properties=outputs)
    assert dict(toy.Read(request, timeout=30).properties) == {"nodes": seen}


def test_cancel_interrupts_all_waiting_requests() -> None:
    with _serving("-c", _TOY) as provider:
        request = provider_pb2.CreateRequest(urn=_URN, properties=_struct(size="slow"))
        # A waiting request does not block other requests.
        slow: list[Any] = [provider.Create.future(request) for _ in range(12)]
        provider.Cancel(empty_pb2.Empty(), timeout=30)

        texts = {future.exception(timeout=30).details() for future in slow}

    assert texts == {"interrupted while waiting for the thing: it is slow"}


def test_check_passes_unknown_values_through() -> None:
    urn = "urn:pulumi:s::p::oxide:index:IpsecKey::key"
    with _serving("-m", "oxide_components.plugin") as provider:
        provider.Configure(provider_pb2.ConfigureRequest(args=_struct(hcloud_token="planted")))
        checked = provider.Check(
            provider_pb2.CheckRequest(urn=urn, news=_struct(key_id=UNKNOWN)), timeout=30
        )

    assert dict(checked.inputs) == {"key_id": UNKNOWN}


def test_the_plugin_serves_every_oxide_resource() -> None:
    assert oxide_components.Cluster
    assert set(Resource.__subclasses__()) == set(RESOURCES)
    assert "oxide:index:Node" in LIFE_CYCLES


def _imported_by(module: str) -> list[str]:
    program = f"import sys, oxide_components.{module}; print(*sys.modules)"
    return subprocess.check_output([sys.executable, "-c", program], text=True).split()


def test_the_plugin_responds_before_it_imports_its_handlers() -> None:
    assert {"hcloud", "oxide_components.provider.resource_types"}.isdisjoint(_imported_by("plugin"))


@pytest.mark.parametrize("module", ["provider.resource_types", "components.cluster"])
def test_a_run_starts_without_the_code_that_changes_nodes(module: str) -> None:
    imported = _imported_by(module)

    assert "oxide_components.provider.nodes.node" in imported
    assert "oxide_components.cluster.nodes.loop" not in imported


@pytest.mark.slow
def test_the_plugin_runs_without_the_sdks_that_only_programs_use() -> None:
    sdks = {"pulumi_hcloud", "pulumi_kubernetes", "pulumiverse_talos"}
    assert sdks.isdisjoint(_imported_by("provider.resource_types"))


@pytest.mark.slow
def test_the_plugin_runs_without_the_declarations_of_the_settings() -> None:
    assert "oxide_components.settings.schema.settings" not in _imported_by(
        "provider.resource_types"
    )


_WITH_TALOSCTL = """
from oxide_components import plugin
from oxide_components.clients.talos.talosctl import _running

class Process:
    def kill(self):
        print("talosctl is ended", flush=True)

_running.add(Process())
plugin.main()
"""


def test_without_its_engine_the_plugin_kills_talosctl_and_exits() -> None:
    with socket.create_server(("127.0.0.1", 0)) as engine:
        address = f"127.0.0.1:{engine.getsockname()[1]}"
    process = subprocess.run(
        [sys.executable, "-c", _WITH_TALOSCTL, address],
        capture_output=True,
        text=True,
        timeout=60,
    )

    assert (process.returncode, process.stdout.splitlines()[-1:]) == (1, ["talosctl is ended"])


@pytest.mark.parametrize("resource", RESOURCES)
def test_the_sdk_gives_programs_every_property_that_they_read(resource: type[Resource]) -> None:
    # The SDK cannot construct the life cycles' types, and would abort the program at the first one.
    for name, kind in resource_types(resource).items():
        recorded_as = str(get_type_hints(resource.life_cycle.kind)[name])
        value = {"name": "prod-worker-1"} if "PlannedNode" in recorded_as else "text"
        recorded = [value] if "Sequence[" in recorded_as else value
        assert rpc.translate_output_properties(recorded, str, kind) == recorded


def _secrets(resource: type[Resource]) -> list[str]:
    """Secrets of a resource that programs read."""
    hints = get_type_hints(resource.life_cycle.kind, include_extras=True)
    return [name for name in resource_types(resource) if SECRET in str(hints[name])]


@pytest.mark.parametrize("resource", [resource for resource in RESOURCES if _secrets(resource)])
def test_secret_properties_are_registered_as_secret_outputs(
    resource: type[Resource],
) -> None:
    kind = resource.life_cycle.kind
    registration = record(lambda: resource("x", load(kind, with_placeholders(kind, {})))).named("x")

    assert registration.secret_outputs >= set(_secrets(resource))


def test_the_plugin_listens_only_on_localhost() -> None:
    """It has the Hetzner token, and does not authenticate its callers."""
    with _plugin_port("-c", _TOY) as port:
        socket.create_connection(("127.0.0.1", int(port))).close()
        with socket.socket() as client:
            client.settimeout(5)
            assert client.connect_ex(("127.0.0.2", int(port))) != 0


def test_a_refused_destroy_fails_the_configuration_of_the_provider() -> None:
    request = provider_pb2.ConfigureRequest(urn=_URN, args=_struct(deletion_protection=True))

    with _serving("-c", _TOY) as provider, pytest.raises(grpc.RpcError) as caught:
        provider.Configure(request, timeout=30)

    assert caught.value.details().strip() == f"{_URN} is protected"


def test_the_plugin_refuses_the_stack_of_a_newer_oxide(toy) -> None:
    recorded = _struct(oxide_version="99.0.0")

    with pytest.raises(grpc.RpcError, match=r"99\.0\.0 has updated this stack"):
        toy.CheckConfig(provider_pb2.CheckRequest(olds=recorded), timeout=30)
    with pytest.raises(grpc.RpcError, match=r"99\.0\.0 has updated this stack"):
        toy.Configure(provider_pb2.ConfigureRequest(args=recorded), timeout=30)
