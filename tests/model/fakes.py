"""Replaces the external services of the life cycles with the model's world."""

import contextlib
import functools
import pickle
import sys
import time
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

from pulumi.runtime.proto import engine_pb2

import oxide_components
from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos.talosctl import Talosctl, client_problem
from oxide_components.cluster.hetzner import image_builder
from oxide_components.cluster.machine_config import config_diff
from oxide_components.cluster.machine_config.admin_kubeconfig import admin_kubeconfig
from oxide_components.commands.recovery import recover
from oxide_components.common.formats import go_yaml
from oxide_components.common.process import lock, progress
from oxide_components.engine.command_line import EngineCommand, engine_command
from oxide_components.errors import OxideError
from tests.support.recording import KUBECONFIG

from .cloud import Client
from .fake_kubernetes import FakeKubernetesApi
from .fake_talosctl import FakeTalosctl
from .world import World

_changed_keys = functools.lru_cache(maxsize=4096)(config_diff.changed_keys)
_with_versions_of = functools.lru_cache(maxsize=4096)(config_diff.with_versions_of)
_load_all = go_yaml.load_all


@functools.lru_cache(maxsize=4096)
def _parsed(text: str) -> bytes:
    return pickle.dumps(_load_all(text))


@contextlib.contextmanager
def use_fakes(world: World) -> Iterator[None]:
    """
    Replace talosctl, the Kubernetes API, Hetzner's client and the clock in every Oxide module.
    """
    world.wake()
    clock = SimpleNamespace(
        **{name: getattr(time, name) for name in dir(time) if not name.startswith("_")}
    )
    clock.sleep = world.pause
    clock.monotonic = world.monotonic
    clock.time = world.monotonic
    api = type("Api", (FakeKubernetesApi,), {"world": world})
    fakes_by_id: dict[int, Any] = {
        id(time): clock,
        id(Talosctl): lambda _talosconfig: FakeTalosctl(world),
        id(KubernetesApi): api,
        id(lock.cluster_lock): contextlib.nullcontext,
        # The same few configs are compared over and over, and parsing them is most of the work.
        id(_load_all): lambda text: pickle.loads(_parsed(text)),  # noqa: S301  a fast deep copy
        id(config_diff.changed_keys): _changed_keys,
        id(config_diff.with_versions_of): _with_versions_of,
        id(hetzner_api.client): lambda *_: Client(world),
        id(hetzner_api.cleanup_client): lambda *_: Client(world),
        id(image_builder.talos_snapshot): functools.partial(_snapshot, world),
        id(image_builder.is_gone): lambda _account, image, *_: image not in world.images,
        id(image_builder.remove_snapshots): lambda *_, **_options: None,
        id(engine_command): lambda: EngineCommand(
            "update", replacements=world.replacements, may_use_plan=False
        ),
        id(recover.end_orphans): list,
        id(recover.remove_leftovers): lambda *_, **_options: None,
        # The model's machine configs have no CA.
        id(admin_kubeconfig): lambda _config: KUBECONFIG,
        id(client_problem): lambda _talos_version: None,
    }
    originals: list[tuple[Any, str, Any]] = []

    def patch_attribute(module: Any, name: str, value: Any) -> None:
        originals.append((module, name, getattr(module, name)))
        setattr(module, name, value)

    for module in _modules():
        for name, value in list(vars(module).items()):
            if id(value) in fakes_by_id:
                patch_attribute(module, name, fakes_by_id[id(value)])
    patch_attribute(progress, "_log", functools.partial(_log, world))
    try:
        yield
    finally:
        for module, name, value in reversed(originals):
            setattr(module, name, value)


def _snapshot(world: World, source: image_builder.TalosSource, *_: object) -> str:
    """The id of a snapshot with this Talos. The model has no server that builds it."""
    world.call()
    system = (source.talos_version, source.schematic_id)
    if any(flaw.part == "installer" and flaw.is_in(*system) for flaw in world.flaws):
        raise OxideError(f"no Talos image for {source.architecture}: HTTP 404")
    world.images[id_ := world.new_id()] = system
    return id_


def _log(world: World, _urn: str | None, message: str, *, severity: int, ephemeral: bool) -> None:
    if not ephemeral:
        world.messages.append(message)
    if severity == engine_pb2.WARNING:
        world.warnings.append(message)


def _modules() -> list[Any]:
    prefix = f"{oxide_components.__name__}."
    return [module for name, module in sys.modules.items() if name.startswith(prefix)]
