"""
Turns all conflicts between a new cluster and an existing Hetzner network into one problem.

Its fix has free CIDRs, as commands or as arguments. They are permanent, so the user has to set
them.
"""

import json
import keyword
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from ipaddress import IPv4Network
from typing import Final

from oxide_components.common.facts.addressing import AddressPlan
from oxide_components.common.facts.hetzner_limits import MAX_SERVERS_PER_NETWORK
from oxide_components.errors import Form, Problem, snake_case
from oxide_components.messages.config_commands import set_command

from .catalogue import Catalogue, ExistingNetwork
from .component_arguments import arguments_of
from .free_ranges import free_plan
from .parsing.reader import Reader
from .parsing.report import AN_OUTPUT
from .schema.invalid_values import DeclaredNetwork, Pending, Placeholder, known
from .schema.settings import NetworkSettings, Settings

type Check = Callable[[Settings], Iterable[Problem]]

_ID: Final = "network.id"
_OTHER_NETWORK: Final = "use another network, or remove network.id so that Oxide creates one"


@dataclass(frozen=True)
class NetworkAdvice:
    settings: Settings
    catalogue: Catalogue | None
    reader: Reader
    form: Form
    misplaced: Problem | None
    """
    The error of a program that has passed `network.id` in the wrong way. It is reported with the
    proposal. Its `replacement` has `{}` where the arguments belong.
    """

    def problems(self, check: Check, *, may_choose: bool) -> list[Problem]:
        """Return the problems that `check` finds. `may_choose` is whether the CIDRs are open."""
        settings = self.settings
        plan = known(lambda: settings.address_plan, None)
        is_begun = self._network and self._network.begun
        is_missing = self.catalogue and self._id and not self._network
        if not (plan and may_choose and (self._id or self._is_pending)) or is_begun or is_missing:
            return [*self._misplaced_problems(), *check(settings)]
        if self._is_pending and _ID not in self.reader.had_outputs:
            # Only the second pass sees the network. No resource is created before that pass.
            postponed = {*_cidrs(plan), "network.natGateway"}
            return [problem for problem in check(settings) if problem.setting not in postponed]
        return self._problems_in_network(plan, check)

    def _problems_in_network(self, given: AddressPlan, check: Check) -> list[Problem]:
        cidr = self._range
        # Without Hetzner's answer, a known ID may belong to a network that was extended later.
        is_certain = self._network or self._is_pending or self.misplaced
        plan = replace(given, network=cidr) if cidr and is_certain else given
        found = list(check(_with_plan(self.settings, plan)))
        errors = [problem for problem in found if problem.level == "refused"]
        conflicts = [problem for problem in errors if problem.setting in _cidrs(plan)]
        reasons = [f"{problem.setting} {problem.value} {problem.reason}" for problem in conflicts]
        if plan != given:
            reasons.insert(0, f"network.cidr {given.network} is not the network's CIDR, {cidr}")
        if not reasons and not (self.misplaced and cidr):
            return [*self._misplaced_problems(), *found]

        value = str(self._id or AN_OUTPUT)
        details = f" ({'; '.join(reasons)})" if reasons else ""
        free = self._free_plan(replace(plan, network=cidr or plan.network))
        if not free:
            reason = f"has no room for the cluster{details}"
            others = [problem for problem in found if problem not in conflicts]
            refusal = Problem(_ID, value, reason, _OTHER_NETWORK)
            return [*self._misplaced_problems(), refusal, *others]
        problem = self.misplaced or Problem(_ID, value, f"needs other CIDRs{details}")
        return [self._with_proposal(problem, free), *check(_with_plan(self.settings, free))]

    def _free_plan(self, plan: AddressPlan) -> AddressPlan | None:
        settings = self.settings
        taken: list[IPv4Network] = []
        if network := self._network:
            taken += [*network.subnets, *network.routed_ranges]
        if not self._sees_subnets and plan.worker_subnet == NetworkSettings.worker_subnet:
            # Most people number their own subnets from the start of the network.
            taken.append(next(plan.network.subnets()))
        gateway = known(lambda: settings.network.nat_gateway, None)
        if gateway and gateway not in plan.control_subnet:
            taken.append(IPv4Network(gateway))
        planes, workers = known(lambda: (settings.control_planes, settings.least_workers), (1, 0))
        return free_plan(plan, taken, control_planes=planes, workers=workers)

    def _with_proposal(self, problem: Problem, plan: AddressPlan) -> Problem:
        nodes = min(plan.pod_node_capacity, plan.control_plane_capacity + plan.worker_capacity)
        nodes = min(nodes, MAX_SERVERS_PER_NETWORK)
        fix = f"use these free CIDRs, which have room for {nodes} nodes and are permanent"
        if not self._sees_subnets:
            fix += ". Oxide cannot see your own subnets yet, so check that they are elsewhere"
        if self.form in ("cluster", "composed"):
            return self._with_arguments(problem, f"{fix}. Write", plan)
        given = _cidrs(self.settings.address_plan)
        changes = {path: str(cidr) for path, cidr in _cidrs(plan).items() if cidr != given[path]}
        if self.form == "stack" and all(self.reader.obstacle(path) == "" for path in changes):
            commands = (set_command(*change).strip("`") for change in changes.items())
            return replace(problem, fix=fix, replacement=f"`{' && '.join(commands)}`")
        values = ", ".join(f"{path} to {cidr}" for path, cidr in changes.items())
        return replace(problem, fix=f"{fix}. Set {values}")

    def _misplaced_problems(self) -> list[Problem]:
        return [self._with_arguments(self.misplaced, "write")] if self.misplaced else []

    def _with_arguments(
        self, problem: Problem, fix: str, plan: AddressPlan | None = None
    ) -> Problem:
        """End a problem with Python code for the network's arguments, which replaces the old."""
        proposed = _cidrs(plan) if plan else {}
        values = {_ID: str(self._id or "...")}
        if self._declared:
            variable = _variable_for(self._declared.name)
            values[_ID] = f"{variable}.id"
            fix += f" this, where `{variable}` is your hcloud.Network"
        arguments = sorted(
            arguments_of("Network").values(), key=lambda each: each.group is Settings
        )
        for _, _, path, setting, group in arguments:
            owner = self.settings if group is Settings else self.settings.network
            value = proposed.get(path) or owner.given(setting.name)
            is_set = not isinstance(value, Placeholder) and value != setting.default
            if is_set or path in proposed:
                values.setdefault(path, _literal(value))
        if self.form == "composed":
            names = {argument.path: argument.name for argument in arguments}
            code = ", ".join(f"{names[path]}={value}" for path, value in values.items())
        else:
            code = _cluster_arguments(values)
        return replace(problem, fix=fix, replacement=(problem.replacement or "{}").format(code))

    @property
    def _id(self) -> int | None:
        return known(lambda: self.settings.network.id, None)

    @property
    def _is_pending(self) -> bool:
        return isinstance(known(lambda: self.settings.network.given("id")), Pending)

    @property
    def _network(self) -> ExistingNetwork | None:
        return self.catalogue.network if self.catalogue else None

    @property
    def _sees_subnets(self) -> bool:
        """A program that has just created its network may be about to create subnets."""
        return bool(self._network and (self._network.subnets or not self._declared))

    @property
    def _declared(self) -> DeclaredNetwork | None:
        resolved = self.reader.had_outputs.get(_ID)
        return resolved.network if resolved else None

    @property
    def _range(self) -> IPv4Network | None:
        network = self._network or self._declared
        return network.range if network else None


def _cidrs(plan: AddressPlan) -> dict[str, IPv4Network]:
    return {"network.cidr": plan.network, **plan.subnets, **plan.cluster_ranges}


def _with_plan(settings: Settings, plan: AddressPlan) -> Settings:
    network = settings.network.with_values(
        cidr=plan.network,
        control_plane_subnet=plan.control_subnet,
        worker_subnet=plan.worker_subnet,
    )
    return settings.with_values(network=network, pod_cidr=plan.pods, service_cidr=plan.services)


def _cluster_arguments(values: dict[str, str]) -> str:
    entries = []
    keywords = []
    for path, value in values.items():
        group, _, name = snake_case(path).rpartition(".")
        if group:
            entries.append(f'"{name}": {value}')
        else:
            keywords.append(f"{name}={value}")
    return ", ".join([f"network={{{', '.join(entries)}}}", *keywords])


def _literal(value: object) -> str:
    return repr(value) if isinstance(value, int) else json.dumps(str(value))


def _variable_for(resource_name: str) -> str:
    """Guess the name of a resource's variable."""
    name = re.sub(r"\W", "_", resource_name)
    return name if name.isidentifier() and not keyword.iskeyword(name) else "network"
