"""
Converts the arguments of a composed cluster's components to settings, validates them, and declares
the cluster.
"""

import re
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final
from weakref import WeakKeyDictionary

import pulumi

from oxide_components.clients.account import Account, account_of
from oxide_components.engine.argument_keys import unknown_arguments
from oxide_components.engine.component import with_run_error
from oxide_components.engine.program_end import (
    at_program_end,
    exit_on_interrupt,
    owns_process,
    running_program,
)
from oxide_components.errors import ConfigError, Problem
from oxide_components.facts.naming import DEFAULT_WORKER_POOL
from oxide_components.hetzner.api import SERVER
from oxide_components.hetzner.ownership import labelled
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.declaration import from_program, key_of, settings_of
from oxide_components.settings.schema.settings import WorkerPoolConfig

from .assembly import Assembly, Parts, declare_identity
from .control_plane import ControlPlane
from .firewall import Firewall
from .image import Image
from .network import Network
from .operations import Operations
from .part import Part
from .specs import argument_at, arguments_of, owner_advice, with_argument_names
from .talos_secrets import TalosSecrets
from .worker_pool import open_control_plane

_LINKS: Final[Mapping[str, type[Part]]] = {
    "network": Network,
    "firewall": Firewall,
    "image": Image,
    "secrets": TalosSecrets,
}
"""The arguments of a `ControlPlane` that are components."""

_EXPLICIT_KEYS: Final = "cluster_name, network_zone or config_contract"

_PROGRAM_TIMEOUT: Final = 10.0
"""
Timeout in seconds for the program to finish declaring resources. It is limited because a blocking
call in the program may itself wait for the cluster.
"""

_names: WeakKeyDictionary[Any, dict[str, str]] = WeakKeyDictionary()
"""
For each running program, maps each cluster name to the `ControlPlane` that uses it, as named in
messages.
"""


def compose(cilium_name: str, cilium_spec: Mapping[str, Any]) -> Assembly:
    """
    Declare the resources of a composed cluster that precede Cilium.

    Raises one RunError that lists the problems of all its components.
    """
    title = f"CiliumRelease {cilium_name}"
    plane = open_control_plane(title, cilium_spec)
    specs, account = _Specs(plane, title, cilium_spec), account_of(plane.options)
    config = with_run_error(specs.validated)(account)
    _claim_name(config.cluster_name, plane)
    if owns_process():
        exit_on_interrupt()
    scope = Operations(plane, labelled(lambda: identity.uid)).scope
    identity = declare_identity(config, scope, _unless_misordered(plane))
    links: dict[str, Any] = {key: specs.links.get(key) for key in _LINKS}
    # The first pool of the settings is the default pool, which is empty here.
    pools: Any = list(zip(plane.pools, config.pools[1:], strict=True))
    parts = Parts(**links, control_plane=plane, pools=pools)
    return Assembly(config, account, identity, parts, scope)


def _claim_name(name: str, plane: ControlPlane) -> None:
    """
    Reject a second cluster with this name. Two clusters would share the stack's name by default.
    """
    program = running_program()
    owner = _names.setdefault(program, {}).setdefault(name, plane.title) if program else plane.title
    if owner != plane.title:
        raise pulumi.RunError(
            f"{plane.title}:cluster_name: {name} is also the name of the cluster of {owner}; "
            "set a different cluster_name for each cluster"
        )


def _unless_misordered(plane: ControlPlane) -> pulumi.Output[list[pulumi.Resource]]:
    """
    Stop the update if a `WorkerPool` is declared after the `CiliumRelease`.

    Pulumi would otherwise continue with the resources that the failed program has already declared.
    """
    deadline = time.monotonic() + _PROGRAM_TIMEOUT

    def check() -> list[pulumi.Resource]:
        if plane.order_error:
            raise plane.order_error
        return []

    return at_program_end(check, or_when=lambda: time.monotonic() > deadline)


class _Specs:
    """
    Collects the arguments of one cluster's components, and converts them to the settings of a
    `Cluster`.
    """

    def __init__(self, plane: ControlPlane, cilium: str, cilium_spec: Mapping[str, Any]) -> None:
        self._plane = plane
        self._problems: list[str] = []
        self._titles = {"ControlPlane": plane.title, "CiliumRelease": cilium}
        self._settings: dict[str, Any] = {"workers": 0}
        self.links: dict[str, Part] = {}
        self._read("ControlPlane", plane.spec or {}, *_LINKS)
        for key, kind in _LINKS.items():
            self._read_link(key, kind)
        self._settings["workerPools"] = [self._read_pool(pool) for pool in plane.pools]
        self._read("CiliumRelease", cilium_spec, "control_plane")
        self._report(plane.title, self._conflicts())

    def validated(self, account: Account) -> ClusterConfig:
        """Run the checks of the settings. Raises ConfigError with all problems."""
        try:
            config = ClusterConfig.of(
                pulumi.get_stack(), self._settings, account=account, told=self._translated
            )
        except ConfigError as error:
            self._problems += error.problems
        self._report(self._plane.title, self._firewall_problems())
        if self._problems:
            raise ConfigError(self._problems)
        return config

    def _report(self, title: str, problems: Iterable[Problem]) -> None:
        self._problems += (one.text(title) for one in problems)

    def _plain(self, title: str, name: str, value: object) -> Any:
        """
        Return a copy of an argument's value. If it contains a Pulumi output, record a problem and
        return None.
        """
        try:
            return from_program(title, {name: value}).get(key_of(name))
        except ConfigError as error:
            self._problems += error.problems
            return None

    def _read(self, component: str, spec: Mapping[str, Any], *links: str) -> None:
        title, known = self._titles[component], arguments_of(component)
        self._report(title, unknown_arguments(spec, [*known, *links], owner_advice()))
        for name in (one for one in spec if one in known):
            *groups, key = known[name].path.split(".")
            target = self._settings
            for group in groups:
                target = target.setdefault(group, {})
            value = self._plain(title, name, spec[name])
            # The argument for a whole group, such as `backup`, can be invalid.
            if value is not None and isinstance(target, dict):
                target[key] = value

    def _read_link(self, key: str, kind: type[Part]) -> None:
        part, name = (self._plane.spec or {}).get(key), kind.__name__
        if part is None and kind is Firewall:
            return
        if not isinstance(part, kind):
            reason = "is missing" if part is None else f"has the type {type(part).__name__}"
            fix = f'pass a component, such as oxide.{name}("{key}", {{}})'
        elif part.spec is None:
            reason = f"is a standalone {name}, because it has explicit arguments"
            fix = f"remove {_EXPLICIT_KEYS} from the arguments of {part.title}"
        elif part.identity:
            reason, fix = "is part of a different cluster", f"declare another {name} for this one"
        else:
            self.links[key], self._titles[name] = part, part.title
            self._read(name, part.spec)
            return
        self._report(self._plane.title, [Problem(key, "the argument", reason, fix)])

    def _read_pool(self, pool: Part) -> dict[str, Any]:
        spec, known = pool.spec or {}, [one.name for one in settings_of(WorkerPoolConfig)]
        self._report(pool.title, unknown_arguments(spec, [*known, "control_plane"], owner_advice()))
        values = {key: self._plain(pool.title, key, spec[key]) for key in spec if key in known}
        return {**values, "name": values.get("name") or pool.pulumi_resource_name}

    def _conflicts(self) -> Iterator[Problem]:
        """
        Yield a problem for each argument that would have no effect, or that would split the
        cluster.
        """
        plane = self._plane
        for group, key, owner in (
            ("rollout", "workers_generation", "generation in the WorkerPool"),
            ("backup", "secrets_file", "secrets_file in the TalosSecrets"),
        ):
            given = (plane.spec or {}).get(group)
            if isinstance(given, Mapping) and key_of(key) in map(key_of, map(str, given)):
                yield Problem(f"{group}.{key}", "the argument", "is not supported", f"set {owner}")
        servers = (self.links.get("network"), self.links.get("firewall"), *plane.pools)
        for part in filter(None, servers):
            if part.get_provider(SERVER) is not plane.get_provider(SERVER):
                reason = f"differs from that of {part.title}"
                fix = "pass the same provider to all components of the cluster"
                yield Problem("opts", "the hcloud provider", reason, fix)

    def _firewall_problems(self) -> Iterator[Problem]:
        is_private = str(self._settings.get("network", {}).get("publicNodes", "")).lower() == "none"
        is_given = (self._plane.spec or {}).get("firewall") is not None
        if not is_private and not is_given:
            fix = 'pass a component, such as oxide.Firewall("firewall", {})'
            yield Problem("firewall", "the argument", "is missing", fix)
        elif is_given and is_private:
            reason = "has no effect, because no node has a public IP address"
            yield Problem("firewall", "the argument", reason, "remove the Firewall")

    def _translated(self, problem: Problem) -> Problem | None:
        """
        Reword a problem so that it names the component's argument instead of the stack setting.
        """
        path, title = problem.setting, problem.namespace or self._plane.title
        if entry := re.match(r"workerPools\[(\d+)\]\.?", path):
            index, path = int(entry[1]), path[entry.end() :]
            names = [one["name"] for one in self._settings["workerPools"]]
            is_first = names[index] not in names[:index]
            if path == "name" and names[index] == DEFAULT_WORKER_POOL and is_first:
                # The settings reserve this name for their default pool, which is empty here.
                return None
            title = self._plane.pools[index].title
        elif argument := argument_at(path):
            title = self._titles.get(argument.component, title)
            path = argument.name + path.removeprefix(argument.path)
        reason, fix = map(with_argument_names, (problem.reason, problem.fix))
        return replace(problem, namespace=title, setting=path, reason=reason, fix=fix).as_argument()
