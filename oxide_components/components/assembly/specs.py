"""Converts the arguments of a composed cluster's components to the settings of a `Cluster`."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

import pulumi

from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import SERVER
from oxide_components.common.facts.naming import DEFAULT_WORKER_POOL
from oxide_components.components.arguments.network_guesses import (
    meant_for_control_plane,
    meant_for_network,
)
from oxide_components.components.base.part import Part
from oxide_components.components.control_plane import ControlPlane
from oxide_components.components.firewall import Firewall
from oxide_components.components.image import Image
from oxide_components.components.joined.worker_pool import ONLY_WITH_JOIN
from oxide_components.components.network import Network
from oxide_components.components.talos_secrets import TalosSecrets
from oxide_components.engine.argument_keys import unknown_arguments
from oxide_components.errors import ConfigError, Problem
from oxide_components.settings.argument_messages import for_program
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.component_arguments import (
    NESTED_GROUPS,
    Argument,
    argument_at,
    arguments_of,
    is_group,
    owner_advice,
)
from oxide_components.settings.schema.declaration import from_program, key_of, settings_of
from oxide_components.settings.schema.settings import WorkerPoolConfig

from .resource_args import talos_problems

LINKS: Final[Mapping[str, type[Part]]] = {
    "network": Network,
    "firewall": Firewall,
    "image": Image,
    "secrets": TalosSecrets,
}
"""
The arguments of `ControlPlane` whose values are other components, with the class that each must
have.
"""

OPTIONAL_LINKS: Final = ("network", "image")
"""The components that a `ControlPlane` gets by default."""


class Specs:
    """The arguments of one cluster's components, and the problems that they have."""

    def __init__(self, plane: ControlPlane, cilium_title: str) -> None:
        self._plane = plane
        self._problems: list[str] = []
        self._titles = {"ControlPlane": plane.title, "CiliumRelease": cilium_title}
        self._settings: dict[str, Any] = {"workers": 0}
        self.links: dict[str, Part] = {}
        self._nested: set[str] = set()
        self._misplaced_network: Problem | None = None

    def read(self, cilium_spec: Mapping[str, Any]) -> None:
        plane = self._plane
        (spec, self._misplaced_network), network_id = meant_for_control_plane(plane.spec)
        self._set("network.id", self._plain(plane.title, "network", network_id))
        self._read("ControlPlane", spec, *LINKS, *NESTED_GROUPS, "talos_version")
        for group in NESTED_GROUPS:
            self._read_nested(group, self._plain(plane.title, group, plane.spec.get(group)))
        for key, kind in LINKS.items():
            self._read_link(key, kind)
        self._read_talos_version()
        self._settings["workerPools"] = [self._read_pool(pool) for pool in plane.pools]
        self._read("CiliumRelease", cilium_spec, "control_plane")
        self._report(plane.title, self._conflicts())

    def validated(self, account: Account) -> ClusterConfig:
        """Validate the collected settings and return them. Raises ConfigError with all problems."""
        try:
            config = ClusterConfig.of(
                pulumi.get_stack(),
                self._settings,
                account=account,
                told=self._translated,
                form="composed",
                talos_check=talos_problems,
                misplaced_network=self._misplaced_network,
            )
        except ConfigError as error:
            self._problems += error.problems
        self._report(self._plane.title, self._firewall_problems())
        if self._problems:
            raise ConfigError(self._problems)
        return config

    def _report(self, title: str, problems: Iterable[Problem]) -> None:
        self._problems += (problem.text(title) for problem in problems)

    def _plain(self, title: str, name: str, value: object) -> Any:
        """Return a copy of an argument's value. If it is unsupported, record a problem instead."""
        try:
            return from_program(title, {name: value}).get(key_of(name))
        except ConfigError as error:
            self._problems += error.problems
            return None

    def _read(self, component: str, spec: Mapping[str, Any], *links: str) -> None:
        title = self._titles[component]
        known = arguments_of(component)
        self._report(title, unknown_arguments(spec, [*known, *links], self._advice()))
        for name in (key for key in spec if key in known):
            self._set(known[name].path, self._plain(title, name, spec[name]))

    def _advice(self) -> dict[str, str]:
        """Return where to pass each argument, also if the program lacks that component."""
        advice = owner_advice()
        for key in OPTIONAL_LINKS:
            if self._plane.spec.get(key) is None:
                kind = LINKS[key].__name__
                for name in arguments_of(kind):
                    line = f'{key}=oxide.{kind}("{key}", {name}=...)'
                    advice[name] = f"give the ControlPlane `{line}`"
        if self._plane.spec.get("image") is None:
            advice["talos_version"] = "pass it to the ControlPlane"
        return advice

    def _read_talos_version(self) -> None:
        plane = self._plane
        version = plane.spec.get("talos_version")
        if plane.spec.get("image") is None:
            self._set("talosVersion", self._plain(plane.title, "talos_version", version))
        elif version is not None:
            reason = "cannot be combined with image"
            problem = Problem("talos_version", "the argument", reason, "pass it to the Image")
            self._report(plane.title, [problem])

    def _read_nested(self, path: str, value: Any) -> None:
        """Read an argument of the `ControlPlane` that is nested like the settings."""
        plane = self._plane
        argument = argument_at(path)
        if value is None:
            return
        if is_group(path) and isinstance(value, dict):
            for key, inner in value.items():
                self._read_nested(f"{path}.{key_of(key)}", inner)
            return
        if is_group(path):
            reason = "is not a plain mapping"
            fix = "use a dictionary"
        elif argument and argument.component != "ControlPlane":
            reason = "belongs to a different component"
            fix = f"pass it to the {argument.component} as {argument.name}"
        elif argument and plane.spec.get(argument.name) is not None:
            reason = f"is also given as {argument.name}"
            fix = "remove one of them"
        else:
            self._nested.add(path)
            self._set(path, value)
            return
        self._report(plane.title, [Problem(path, "the argument", reason, fix).as_argument()])

    def _set(self, path: str, value: Any) -> None:
        *groups, key = path.split(".")
        target = self._settings
        for group in groups:
            target = target.setdefault(group, {})
        # `target` is not a dictionary if the user gave an invalid value for a whole group of
        # settings, such as `backup`. Validation reports that later.
        if value is not None and isinstance(target, dict):
            target[key] = value

    def _read_link(self, key: str, kind: type[Part]) -> None:
        part = self._plane.spec.get(key)
        name = kind.__name__
        if part is None and kind is not TalosSecrets:
            return
        if kind is Network and self._misplaced_network:
            return
        if not isinstance(part, kind):
            reason = "is missing" if part is None else f"has the type {type(part).__name__}"
            fix = f'pass a component, such as oxide.{name}("{key}")'
        elif part.identity:
            reason = "is part of a different cluster"
            fix = f"declare another {name} for this one"
        else:
            self.links[key] = part
            self._titles[name] = part.title
            spec = part.spec
            if kind is Network:
                spec, self._misplaced_network = meant_for_network(part.title, spec)
            self._read(name, spec)
            return
        self._report(self._plane.title, [Problem(key, "the argument", reason, fix)])

    def _read_pool(self, pool: Part) -> dict[str, Any]:
        spec = pool.spec
        known = [setting.name for setting in settings_of(WorkerPoolConfig)]
        advice = self._advice() | ONLY_WITH_JOIN
        self._report(pool.title, unknown_arguments(spec, [*known, "control_plane"], advice))
        values = {key: self._plain(pool.title, key, spec[key]) for key in spec if key in known}
        return {**values, "name": values.get("name") or pool.pulumi_resource_name}

    def _conflicts(self) -> Iterator[Problem]:
        """
        Yield a problem for each nested setting that must be passed to a different component, and
        for each component whose hcloud provider differs from that of the `ControlPlane`.

        Such a setting would have no effect. Different providers could spread the cluster over
        several Hetzner projects.
        """
        plane = self._plane
        for group, key, owner in (
            ("rollout", "workers_generation", "generation in the WorkerPool"),
            ("backup", "secrets_file", "secrets_file in the TalosSecrets"),
        ):
            given = plane.spec.get(group)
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
        is_given = self._plane.spec.get("firewall") is not None
        if not is_private and not is_given:
            fix = 'pass a component, such as oxide.Firewall("firewall")'
            yield Problem("firewall", "the argument", "is missing", fix)
        elif is_given and is_private:
            reason = "has no effect, because no node has a public IP address"
            yield Problem("firewall", "the argument", reason, "remove the Firewall")

    def _title_for(self, argument: Argument) -> str:
        """Return the title of the component that takes an argument, or else its type."""
        if argument.path == "talosVersion" and "image" not in self.links:
            return self._plane.title
        return self._titles.get(argument.component, argument.component)

    def _translated(self, problem: Problem) -> Problem | None:
        """
        Reword a validation problem so that it names the component's argument instead of the stack
        setting.

        Return None if the problem does not apply to a cluster of separate components.
        """
        path = problem.setting
        title = problem.namespace or self._plane.title
        if entry := re.match(r"workerPools\[(\d+)\]\.?", path):
            index = int(entry[1])
            path = path[entry.end() :]
            names = [pool["name"] for pool in self._settings["workerPools"]]
            is_first = names[index] not in names[:index]
            if path == "name" and names[index] == DEFAULT_WORKER_POOL and is_first:
                # Stack settings reserve this name for the default worker pool. That pool is empty
                # here, so one `WorkerPool` may use the name.
                return None
            title = self._plane.pools[index].title
        elif path == "workerServerType":
            # A pool without a server type has the default of this setting.
            pools = (pool for pool in self._plane.pools if not pool.spec.get("server_type"))
            title = next(pools, self._plane).title
            path = "server_type"
        elif (argument := argument_at(path)) and argument.path not in self._nested:
            title = self._title_for(argument)
            path = argument.name + path.removeprefix(argument.path)
        return for_program(replace(problem, namespace=title, setting=path), "composed")
