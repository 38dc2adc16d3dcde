"""
Records the resources and options that a Pulumi program registers, with mocks as providers.

Mocks prove only the wiring: names, parents, options and inputs. tests/lab covers the providers'
checks, diffs and replacements.
"""

import asyncio
import atexit
import zlib
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pulumi
from pulumi.runtime import mocks, rpc, test

from oxide_components.formats import go_yaml
from oxide_components.settings.cilium_values import merge
from oxide_components.talos.keyring import Keyring
from oxide_components.testing.values import (
    CLIENT_CONFIGURATION,
    FACTS,
    IMAGES,
    JOIN,
    KUBECONFIG,
    MACHINE_SECRETS,
    snake,
)

__all__ = ["FACTS", "snake"]

IDENTITY = {
    "contract": "v1.13",
    "talos_version": "v1.13.9",
    "kubernetes_version": "1.35.4",
    "cilium_version": "1.19.6",
}
"""The values that the plugin fills in."""


@dataclass
class Registration:
    """One RegisterResource request as plain values."""

    type: str
    name: str
    parent: str
    custom: bool
    protect: bool
    ignore_changes: list[str]
    delete_before_replace: bool
    deleted_with: str
    is_retained: bool
    dependencies: list[str]
    inputs: dict[str, Any]
    secret_inputs: set[str]
    secret_outputs: set[str]
    """The outputs that the engine must encrypt regardless of the inputs."""
    outputs: dict[str, Any]
    urn: str


@dataclass
class Recorder(mocks.MockMonitor):
    """Monitor that keeps every registration and invoke."""

    registrations: list[Registration] = field(default_factory=list)
    invokes: list[tuple[str, dict[str, Any]]] = field(default_factory=list)

    def __init__(self) -> None:
        super().__init__(_ProviderMocks(self))
        self.registrations = []
        self.invokes = []

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802  the wire's name
        response = super().RegisterResource(request)
        if request.type != "pulumi:pulumi:Stack":
            raw = rpc.deserialize_properties(request.object)
            self.registrations.append(
                Registration(
                    type=request.type,
                    name=request.name,
                    parent=request.parent.rsplit("::", 1)[-1] if request.parent else "",
                    custom=request.custom,
                    protect=request.protect,
                    ignore_changes=list(request.ignoreChanges),
                    delete_before_replace=request.deleteBeforeReplace,
                    deleted_with=request.deletedWith.rsplit("::", 1)[-1],
                    is_retained=request.retainOnDelete,
                    dependencies=sorted(d.rsplit("::", 1)[-1] for d in request.dependencies),
                    inputs={key: _plain(value) for key, value in raw.items()},
                    secret_inputs={key for key, value in raw.items() if _holds_secret(value)},
                    secret_outputs=set(request.additionalSecretOutputs),
                    outputs=_plain(rpc.deserialize_properties(response.object)),
                    urn=response.urn,
                )
            )
        return response

    def of_type(self, type_token: str) -> list[Registration]:
        """Registrations of one type, in order."""
        return [found for found in self.registrations if found.type == type_token]

    def named(self, name: str, type_token: str | None = None) -> Registration:
        """The one registration of that name."""
        (found,) = (
            r for r in self.registrations if r.name == name and type_token in (None, r.type)
        )
        return found

    def children_of(self, parent: str) -> list[tuple[str, str]]:
        """Type and name of every resource whose parent has that name, sorted."""
        return sorted((r.type, r.name) for r in self.registrations if r.parent == parent)


class _ProviderMocks(mocks.Mocks):
    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder

    def new_resource(self, args: mocks.MockResourceArgs) -> tuple[str, dict[str, Any]]:
        outputs = dict(args.inputs)
        # The same resource has the same id in every run, so that runs can be compared.
        number = zlib.crc32(f"{args.typ} {args.name}".encode())
        if args.typ == "hcloud:index/server:Server":
            networks = [
                {**_plain(network), "ip": _plain(network).get("ip") or f"10.0.1.{number % 250}"}
                for network in _plain(outputs.get("networks") or [])
            ]
            outputs |= {"networks": networks, "ipv4Address": f"192.0.2.{number % 250}"}
            outputs["ipv6Address"] = f"2001:db8:{number % 250}::1"
        elif args.typ == "hcloud:index/primaryIp:PrimaryIp":
            outputs["ipAddress"] = f"198.51.100.{number % 250}"
        elif args.typ == "hcloud:index/loadBalancer:LoadBalancer":
            outputs |= {"ipv4": f"203.0.113.{number % 250}", "ipv6": "2001:db8::1"}
        elif args.typ == "talos:machine/secrets:Secrets":
            outputs |= {
                "machineSecrets": MACHINE_SECRETS,
                "clientConfiguration": CLIENT_CONFIGURATION,
            }
        elif args.typ == "talos:cluster/kubeconfig:Kubeconfig":
            outputs["kubeconfigRaw"] = KUBECONFIG
        elif args.typ == "oxide:index:ClusterIdentity":
            outputs |= IDENTITY | {"admin_cidrs": ["203.0.113.7/32"]}
        elif args.typ == "oxide:index:Authorities":
            outputs["keyring"] = Keyring.create(2, None).dump()
        elif args.typ == "oxide:index:Roster":
            outputs |= {"superseded": [], "leaving": []}
        elif args.typ == "oxide:index:SshKey":
            outputs["key_id"] = "77"
        elif args.typ == "oxide:index:TalosImage":
            (outputs["image_id"],) = (
                str(one["id"]) for one in IMAGES if one["architecture"] == outputs["architecture"]
            )
        elif args.typ == "pulumi:pulumi:StackReference":
            outputs |= {
                "outputs": {"join": JOIN},
                "secretOutputNames": ["join"],
            }
        elif args.typ == "kubernetes:helm.sh/v3:Release":
            outputs["status"] = {"status": "deployed", "namespace": "kube-system"}
        return str(number), outputs

    def call(self, args: mocks.MockCallArgs) -> dict[str, Any]:
        self._recorder.invokes.append((args.token, args.args))
        if args.token == "talos:machine/getConfiguration:getConfiguration":
            return {**args.args, "machineConfiguration": _machine_config(args.args)}
        if args.token == "talos:client/getConfiguration:getConfiguration":
            return {**args.args, "talosConfig": "context: planted-talosconfig"}
        if args.token == "hcloud:index/getImages:getImages":
            return {**args.args, "id": "x", "images": IMAGES}
        if args.token in ("oxide:index:RunningKubernetes", "oxide:index:RunningVersions"):
            return {}
        raise AssertionError(f"unexpected call of {args.token}")


def _machine_config(args: dict[str, Any]) -> str:
    """A fake of the main machine config document: a secret, with the patches merged in order."""
    found: dict[str, Any] = {"machine": {"token": "planted-config"}}
    for patch in args.get("configPatches") or ():
        for document in go_yaml.load_all(patch):
            if "kind" not in document:
                found = merge(found, document)
    return go_yaml.dump_all([found])


def prepare() -> Recorder:
    """Put a fresh recorder in place of the engine."""
    _loop()
    recorder = Recorder()
    mocks.set_mocks(recorder.mocks, project="oxide", stack="test", preview=False, monitor=recorder)
    return recorder


def record(build: Callable[[], None]) -> Recorder:
    """Run `build` as a Pulumi program under mocks and return what it registered."""
    recorder = prepare()

    @test
    def run() -> None:
        build()

    run()
    return recorder


def resolve(output: pulumi.Output[Any]) -> tuple[Any, bool]:
    """Value of an output of the finished program, and whether it is secret."""

    async def both() -> tuple[Any, bool]:
        return await output.future(), await output.is_secret()

    return _loop().run_until_complete(both())


_LOOP: list[asyncio.AbstractEventLoop] = []


def _loop() -> asyncio.AbstractEventLoop:
    # Share one event loop among all tests, because Pulumi never closes the loops that it creates.
    if not _LOOP:
        _LOOP.append(asyncio.new_event_loop())
        atexit.register(_LOOP[0].close)
    asyncio.set_event_loop(_LOOP[0])
    return _LOOP[0]


def _plain(value: Any) -> Any:
    if rpc.is_rpc_secret(value):
        return _plain(rpc.unwrap_rpc_secret(value))
    if isinstance(value, dict):
        return {key: _plain(entry) for key, entry in value.items()}
    if isinstance(value, list):
        return [_plain(entry) for entry in value]
    return value


def _holds_secret(value: Any) -> bool:
    if rpc.is_rpc_secret(value):
        return True
    if isinstance(value, dict):
        return any(_holds_secret(entry) for entry in value.values())
    if isinstance(value, list):
        return any(_holds_secret(entry) for entry in value)
    return False
