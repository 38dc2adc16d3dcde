"""
The real program under mocks, run once per configuration.

Values that only a run knows, such as a server's ID or IP address, are tokens in the inputs. The
model's engine substitutes them when it reaches the resource, as the real engine does with outputs.
"""

import functools
import json
import re
import zlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from unittest.mock import patch

import pulumi
from pulumi.output import UNKNOWN
from pulumi.runtime import mocks

from oxide_components.components import worker_pool
from oxide_components.components.cluster import Cluster
from oxide_components.components.servers import server
from oxide_components.engine.compression import PACKED, pack, unpack
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support import recording
from tests.support.stack_values import raw

from .machine_config_text import generate_config

SERVER = "hcloud:index/server:Server"
PRIMARY_IP = "hcloud:index/primaryIp:PrimaryIp"
OXIDE_PREFIX = "oxide:index:"
ROSTER = f"{OXIDE_PREFIX}Roster"
IMAGE = f"{OXIDE_PREFIX}TalosImage"
RUNNING_KUBERNETES = f"{OXIDE_PREFIX}RunningKubernetes"
SERVER_TYPES = f"{OXIDE_PREFIX}ServerTypes"
IDENTITY = f"{OXIDE_PREFIX}ClusterIdentity"
_TOKEN_SOURCES = (IDENTITY, SERVER_TYPES, RUNNING_KUBERNETES, SERVER, PRIMARY_IP, ROSTER, IMAGE)
"""Types whose outputs are tokens."""

_TOKEN = re.compile(r"<<([\w-]+\.[\w.]+)>>")
_pack, _unpack = map(functools.lru_cache(maxsize=4096), (pack, unpack))


@dataclass(frozen=True, kw_only=True)
class Goal:
    """One resource that the program declares."""

    urn: str
    type: str
    name: str
    custom: bool
    protect: bool
    ignore_changes: tuple[str, ...]
    delete_before_replace: bool
    deleted_with: str
    dependencies: tuple[str, ...]
    """The dependencies in the state, which are deleted after this resource."""
    waits_for: tuple[str, ...]
    """The resources that must exist first: `dependencies`, and the sources of its inputs."""
    inputs: Mapping[str, Any]


def declared_goals(settings: Mapping[str, Any]) -> tuple[Goal, ...]:
    """
    Everything that the program registers for these stack values, dependencies first.

    Raises:
        ConfigError: The values are invalid.
    """
    return _cached_goals(json.dumps(settings, sort_keys=True))


def clear_cache() -> None:
    """Clear the cache, so that the program runs again for every configuration."""
    _cached_goals.cache_clear()


def resolve_tokens(value: Any, resolve: Callable[[str], Any]) -> Any:
    """Replace each `<resource>.<output>` token in `value` using `resolve`. None keeps the token."""
    if isinstance(value, str):
        if value.startswith(PACKED):
            return _pack(resolve_tokens(_unpack(value), resolve))
        if "<<" not in value:
            return value
        if (whole := _TOKEN.fullmatch(value)) is not None:
            output = resolve(whole.group(1))
            return value if output is None else output

        def replacement(token: re.Match[str]) -> str:
            output = resolve(token.group(1))
            return token.group() if output is None else str(output)

        return _TOKEN.sub(replacement, value)
    if isinstance(value, dict):
        return {key: resolve_tokens(entry, resolve) for key, entry in value.items()}
    if isinstance(value, list):
        return [resolve_tokens(entry, resolve) for entry in value]
    return value


def is_known(value: Any) -> bool:
    """Whether no token is left in a value."""
    if isinstance(value, str):
        return _TOKEN.search(_unpack(value)) is None
    if isinstance(value, dict):
        return all(map(is_known, value.values()))
    if isinstance(value, list):
        return all(map(is_known, value))
    return True


def with_unknowns(value: Any) -> Any:
    """`value` as a preview passes it to a provider: every string with a token is unknown."""
    if isinstance(value, str) and not is_known(value):
        return UNKNOWN
    if isinstance(value, dict):
        return {key: with_unknowns(entry) for key, entry in value.items()}
    if isinstance(value, list):
        return [with_unknowns(entry) for entry in value]
    return value


@functools.lru_cache(maxsize=4096)
def _cached_goals(settings: str) -> tuple[Goal, ...]:
    recording.shared_loop()
    values = raw(json.loads(settings))
    pulumi.runtime.set_all_config({f"oxide:{key}": value for key, value in values.items()})
    try:
        config = ClusterConfig.load(pulumi.Config("oxide"))
        monitor = _Monitor()
        mocks.set_mocks(
            monitor.mocks, project="oxide", stack="test", preview=False, monitor=monitor
        )

        @mocks.test
        def run() -> None:
            # The mocks cannot show a wait that is not a dependency.
            with (
                patch.object(worker_pool, "waits_for", list),
                patch.object(server, "waits_for", list),
            ):
                Cluster("cluster", config)

        run()
    finally:
        # Other tests of this process have settings of their own.
        pulumi.runtime.set_all_config({})
    return _in_order(monitor.goals())


class _Monitor(recording.Recorder):
    """Keeps the whole URNs of dependencies, which the recorder shortens."""

    def __init__(self) -> None:
        mocks.MockMonitor.__init__(self, _Tokens())
        self.registrations = []
        self.invokes = []
        self._edges: dict[str, tuple[str, ...]] = {}

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802  the wire's name
        response = super().RegisterResource(request)
        # A deletion waits for a child's; a creation waits for a parent's.
        edges = {*request.dependencies, request.parent, request.provider.rpartition("::")[0]}
        self._edges[response.urn] = tuple(sorted(edge for edge in edges if edge))
        return response

    def goals(self) -> list[Goal]:
        urns = {registration.urn for registration in self.registrations}
        source_urns = {
            registration.name: registration.urn
            for registration in self.registrations
            if registration.type in _TOKEN_SOURCES
        }
        (gate,) = (
            registration
            for registration in self.registrations
            if registration.type == f"{OXIDE_PREFIX}ApiGate"
        )
        return [
            Goal(
                urn=registration.urn,
                type=registration.type,
                name=registration.name,
                custom=registration.custom,
                protect=registration.protect,
                ignore_changes=tuple(registration.ignore_changes),
                delete_before_replace=registration.delete_before_replace,
                deleted_with=registration.deleted_with,
                dependencies=(
                    recorded := tuple(u for u in self._edges[registration.urn] if u in urns)
                ),
                waits_for=(
                    *recorded,
                    *(source_urns[name] for name in _sources(registration.inputs)),
                    # Credentials are handed out once the API serves.
                    *(
                        [gate.urn]
                        if "kubeconfig" in registration.inputs and registration != gate
                        else []
                    ),
                ),
                inputs=registration.inputs,
            )
            for registration in sorted(
                self.registrations, key=lambda registration: registration.urn
            )
        ]


def _sources(inputs: Any) -> list[str]:
    """Names of the resources whose outputs are in some inputs."""
    names: set[str] = set()
    resolve_tokens(inputs, lambda output: names.add(output.partition(".")[0]))
    return sorted(names)


class _Tokens(recording._ProviderMocks):
    def __init__(self) -> None:
        pass

    def new_resource(self, args: mocks.MockResourceArgs) -> tuple[str, dict[str, Any]]:
        outputs = recording._plain(dict(args.inputs))
        if args.typ == SERVER:
            networks = [
                {**network, "ip": network.get("ip") or f"<<{args.name}.private>>"}
                for network in outputs.get("networks") or []
            ]
            outputs |= {
                "networks": networks,
                "ipv4Address": f"<<{args.name}.public>>",
                "serverType": f"<<{args.name}.serverType>>",
                "image": f"<<{args.name}.image>>",
            }
            return f"<<{args.name}.id>>", outputs
        if args.typ == PRIMARY_IP:
            outputs["ipAddress"] = f"<<{args.name}.address>>"
        elif args.typ == IMAGE:
            outputs["image_id"] = f"<<{args.name}.image_id>>"
        elif args.typ == SERVER_TYPES:
            indices = (str(int(node["index"])) for node in outputs["nodes"])
            outputs["chosen"] = {index: f"<<{args.name}.chosen.{index}>>" for index in indices}
        elif args.typ == ROSTER:
            outputs["superseded"] = f"<<{args.name}.superseded>>"
        elif args.typ == "talos:machine/secrets:Secrets":
            outputs |= {
                "machineSecrets": recording.MACHINE_SECRETS,
                "clientConfiguration": recording.CLIENT_CONFIGURATION,
            }
        elif args.typ == "talos:cluster/kubeconfig:Kubeconfig":
            outputs["kubeconfigRaw"] = recording.KUBECONFIG
        elif args.typ == IDENTITY:
            chosen = {key: value for key, value in outputs.items() if value}
            outputs |= recording.IDENTITY | chosen | {"admin_cidrs": []}
            outputs["uid"] = f"<<{args.name}.uid>>"
        elif args.typ == "kubernetes:helm.sh/v3:Release":
            outputs["status"] = {"status": "deployed", "namespace": "kube-system"}
        return str(zlib.crc32(f"{args.typ} {args.name}".encode())), outputs

    def call(self, args: mocks.MockCallArgs) -> dict[str, Any]:
        arguments = recording._plain(args.args)
        if args.token == "talos:machine/getConfiguration:getConfiguration":
            text = generate_config(
                arguments["machineType"],
                arguments["kubernetesVersion"],
                arguments.get("configPatches") or [],
            )
            return {**arguments, "machineConfiguration": text}
        if args.token == "talos:client/getConfiguration:getConfiguration":
            endpoints = ",".join(arguments.get("endpoints") or [])
            return {**arguments, "talosConfig": f"endpoints: {endpoints}"}
        if args.token == "hcloud:index/getImages:getImages":
            return {**arguments, "id": "x", "images": recording.IMAGES}
        if args.token in (
            f"{OXIDE_PREFIX}RunningVersions",
            f"{OXIDE_PREFIX}ServerTypes",
            f"{OXIDE_PREFIX}previousHistory",
        ):
            return {}
        if args.token == RUNNING_KUBERNETES:
            return {"version": f"<<{arguments['urn'].rpartition('::')[2]}.kubernetes>>"}
        raise AssertionError(f"unexpected call of {args.token}")


def _in_order(goals: list[Goal]) -> tuple[Goal, ...]:
    """Sort dependencies first, and break ties by URN, because threads register in varying order."""
    waiting = {goal.urn: goal for goal in goals}
    ordered: list[Goal] = []
    while waiting:
        ready = [g for g in waiting.values() if not any(d in waiting for d in g.waits_for)]
        assert ready, "dependencies in a circle"
        for goal in ready:
            ordered.append(waiting.pop(goal.urn))
    return tuple(ordered)
