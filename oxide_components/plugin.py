"""
The Pulumi provider plugin `oxide`, which implements Oxide's custom resources.

The Pulumi engine starts this process in every run. The program only declares resources. Here, the
`Servicer` passes each of the engine's calls to a life cycle in `provider/resource_types`.
"""

# ruff: noqa: E402  the imports have to follow the settings of the process

from oxide_components.common.process.garbage import raise_collection_threshold
from oxide_components.common.process.grpc_forks import disable_fork_handlers

disable_fork_handlers()
raise_collection_threshold()

import argparse
import asyncio
import json
import os
import signal
from collections.abc import Callable, Iterable
from typing import Any, Final

import grpc
from pulumi.provider import Provider
from pulumi.runtime.proto import provider_pb2_grpc

lazy from oxide_components.cluster.identity import protections
lazy from oxide_components.cluster.teardown import early_refusal, unguarded_destroy

from .common.process.progress import report_to
from .common.process.watchdog import watch_engine
from .engine.life_cycle import LifeCycles
from .engine.oxide_version import VERSION
from .engine.properties import Properties
from .engine.run import Run
from .engine.servicer import Servicer
lazy from .programs.languages import construct, package_schema
lazy from .provider.resource_types import LIFE_CYCLES

_GRPC_OPTIONS: Final = (
    ("grpc.max_receive_message_length", 400 * 1024 * 1024),
    ("grpc.server_max_unrequested_time_in_server", 30 * 60),
)
"""
The same limits that Pulumi's own gRPC servers use: the maximum size of a message in bytes, and the
maximum time in seconds that a call may wait in the queue.
"""


class Components(Provider):
    """
    The provider of Oxide's components for Pulumi programs in languages other than Python.

    The components' modules are imported on first use. Python programs never use this provider, so
    the plugin starts faster for them.
    """

    version = VERSION

    def __init__(self) -> None:
        """Skip the base constructor, which takes the schema. That is built only on request."""

    @property
    def schema(self) -> str:  # type: ignore[override]
        return json.dumps(package_schema(VERSION))

    def construct(self, name: str, resource_type: str, inputs: Any, options: Any = None) -> Any:
        return construct(name, resource_type, inputs, options)


def load_life_cycles() -> LifeCycles:
    """
    Import and return the handlers of Oxide's resource types.

    The import is half of the plugin's start time. It is deferred because the engine starts no other
    plugin until this one has responded.
    """
    return LIFE_CYCLES


def update_warnings(kind: str, olds: Properties, news: Properties) -> Iterable[str]:
    """Return the warnings for a change of inputs."""
    return protections.update_warnings(kind, vars(olds), vars(news))


def check_deletion(props: Properties) -> None:
    """Raise if a destroy would fail halfway."""
    unguarded_destroy.check_deletion(props)


def check_destroy(provider_urn: str, run: Run) -> None:
    """Raise if a destroy would be refused later."""
    early_refusal.check_destroy(provider_urn, run)


def main(life_cycles: Callable[[], LifeCycles] = load_life_cycles) -> None:
    """Run the plugin's gRPC server until the Pulumi engine exits."""
    parser = argparse.ArgumentParser(prog="pulumi-resource-oxide")
    parser.add_argument("engine", help="address of Pulumi's engine")
    arguments, _ = parser.parse_known_args()
    report_to(arguments.engine)
    watch_engine(arguments.engine)
    for signal_number in (signal.SIGINT, signal.SIGTERM):
        # Exit immediately: waiting threads would keep the process alive.
        signal.signal(signal_number, lambda *_: os._exit(0))
    asyncio.run(_serve(arguments.engine, life_cycles))


async def _serve(engine: str, life_cycles: Callable[[], LifeCycles]) -> None:
    server = grpc.aio.server(options=_GRPC_OPTIONS)
    servicer = Servicer(
        life_cycles, Components(), engine, update_warnings, check_deletion, check_destroy
    )
    provider_pb2_grpc.add_ResourceProviderServicer_to_server(servicer, server)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    # The engine reads the port from the first line of stdout.
    print(port, flush=True)
    await server.wait_for_termination()


if __name__ == "__main__":
    main()
