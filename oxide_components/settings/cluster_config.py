"""Loads and validates a cluster's configuration, and returns it as an immutable object."""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self, TypeVar

from oxide_components.clients.hetzner.account import Account, account_of
from oxide_components.clients.hetzner.client import ERRORS, suggested_fix
from oxide_components.common.facts.firewall_rules import CURRENT, normalise
from oxide_components.common.facts.hetzner_limits import ZONES
from oxide_components.common.mocked import is_offline
from oxide_components.common.private_names import require
from oxide_components.errors import (
    SECRET_TEXT,
    WARNING,
    ConfigError,
    Form,
    Problem,
    listed,
    set_command,
    without_credentials,
)

from .argument_messages import for_program
from .catalogue import Catalogue, Hetzner
from .checks.rules import problems, with_defaults
from .cost import MonthlyCost, announcement, monthly_cost, worker_prices
from .groups import server_names
from .parsing.misplaced_keys import Misplaced, misplaced_keys
from .parsing.reader import Reader
from .parsing.stack_file import StackFile, project_in_working_directory
from .schema.charts import OFFICIAL
from .schema.declaration import SECRET, from_program, outputs_in
from .schema.invalid_values import INVALID, Resolved, known
from .schema.settings import SETTINGS_BY_KEY, Settings

if TYPE_CHECKING:
    import pulumi

    # mypy names a misspelled key only if the type of a parameter is one TypedDict. With this base,
    # a `ClusterConfig` is accepted in place of the `ClusterDict` of a `Cluster`.
    _Arguments = Any
else:
    _Arguments = object

_R = TypeVar("_R")

TalosCheck = Callable[[Settings, Collection[str]], Iterable[Problem]]
"""Returns talosctl's errors for the settings, given the paths of the patches that are rejected."""

_PATCH: Final = re.compile(r"(?:talos\.patches\.\w+|workerPools\[\d+\]\.configPatches)\[\d+\]")
_TOKEN: Final = "hcloud:token"
_MAY_BE_SECRET: Final = frozenset(
    key for key, one in SETTINGS_BY_KEY.items() if SECRET in one.notes
)


@dataclass(frozen=True, kw_only=True)
class ClusterConfig(Settings, _Arguments):  # type: ignore[misc]
    """The validated settings of one cluster, with data looked up at Hetzner."""

    network_zone: str
    """The Hetzner network zone of `location`, which all nodes share."""
    secret_keys: frozenset[str] = frozenset()
    """
    The top-level settings that are stored as secrets. Values derived from them must be secret too.
    """
    warnings: tuple[str, ...] = ()
    """The validation warnings, one line each."""
    cost: str = ""
    """
    The message that a preview shows about new servers and the monthly cost. Empty if the update
    creates no server and changes no server type.
    """
    monthly_cost: MonthlyCost | None = None
    prices: Mapping[str, float] = field(default_factory=dict)
    """
    The monthly price of a worker, including its public IPv4 address. Each key is a server type and
    a location, such as `cx33 fsn1`.
    """
    unused_addresses: Mapping[str, str] = field(default_factory=dict)
    """
    Maps the name of a control plane to the location of its primary IP, if that IP still exists but
    the control plane has no server.
    """
    memory: Mapping[str, float] = field(default_factory=dict)
    """Memory of each server type, in GB; empty if Hetzner did not answer."""
    form: Form = field(default="stack", compare=False)
    """How the settings were given. Messages name them accordingly."""
    catalogue: Catalogue | None = field(default=None, repr=False, compare=False)
    late: "pulumi.Output[ClusterConfig] | None" = field(default=None, repr=False, compare=False)
    """The settings with their Outputs resolved and validated. None if they have no Outputs."""

    def once_validated(self, read: "Callable[[ClusterConfig], _R]") -> "pulumi.Output[_R] | _R":
        """
        Call `read` once all Outputs are validated, and return its result, which is never secret.

        Unlike with `input_of`, `read` can use `known` to do without a value that is unknown.
        """
        from pulumi import UNKNOWN

        if self.late is None:
            return read(self)
        unknown: Any = UNKNOWN
        return self.late.apply(lambda late: known(lambda: read(late), unknown))

    def stored(self, key: str, address: str) -> "pulumi.Input[str]":
        """
        Return `address` as a resource input, wrapped in a Pulumi secret if it may contain
        credentials.

        `address` is a chart name or a URL, and `key` is the top-level setting that it comes from.
        """
        from pulumi import Output

        is_secret = key in self.secret_keys and "://" in address and address not in OFFICIAL
        is_secret |= without_credentials(address) != address
        return Output.secret(address) if is_secret else address

    @classmethod
    def load(
        cls,
        source: "pulumi.Config",
        account: Account | None = None,
        *,
        talos_check: TalosCheck | None = None,
    ) -> Self:
        """
        Load and validate the stack config of the running Pulumi program.

        Raises one ConfigError that lists all problems, including unknown keys.
        """
        from pulumi import get_project, get_root_directory, get_stack

        foreign_keys = _runtime_keys("oxide")[0] & SETTINGS_BY_KEY.keys()
        if foreign_keys and source.name != "oxide":
            # The stack file has keys with the prefix `oxide:`, but this project has another name,
            # so it would ignore them.
            raise ConfigError(
                f"oxide:{key}: is ignored, because this project is named {source.name}; rename it "
                f"to {source.name}:{key} in the stack file"
                for key in sorted(foreign_keys)
            )
        keys, secret_keys = _runtime_keys(source.name)
        keys |= SETTINGS_BY_KEY.keys()
        values = {key: value for key in sorted(keys) if (value := source.get(key)) is not None}
        root = get_root_directory() or project_in_working_directory(get_project())
        file = StackFile.read(Path(root), get_stack(), source.name) if root else StackFile()
        misplaced = misplaced_keys(source.name, get_stack(), *_runtime_config(), file)
        return cls.parse(
            values,
            secret_keys=secret_keys,
            texts=file.texts,
            file=file,
            # Report misplaced keys only if the settings use the project's namespace. A program with
            # a custom namespace may read other namespaces on purpose.
            misplaced=list(misplaced) if source.name == get_project() else (),
            others=_plain_token(),
            stack=get_stack(),
            namespace=source.name,
            hetzner=_hetzner(account),
            talos_check=talos_check,
        )

    @classmethod
    def of(
        cls,
        name: str,
        args: Mapping[str, Any],
        secret_keys: Collection[str] | None = None,
        account: Account | None = None,
        told: Callable[[Problem], Problem | None] | None = None,
        *,
        talos_check: TalosCheck | None = None,
    ) -> Self:
        """
        Validate settings that a program passes as arguments, with snake_case or camelCase keys.

        Args:
            name: The default of `cluster_name`.
            secret_keys: The settings that are secrets. If None, every setting that is allowed to be
                a secret is stored as one, but messages still show its value.
            told: A function that rewrites each problem before it is reported, for components whose
                arguments are named differently from the settings. It returns None to drop a
                problem.

        Raises one ConfigError that lists all problems.
        """
        title = f"Cluster {name}"
        is_python = secret_keys is None and all(key.islower() for key in args)
        form: Form = "cluster" if is_python else "schema"
        told = told or partial(for_program, form=form)
        given, hetzner = from_program(title, args), _hetzner(account)

        def read(
            values: Mapping[str, Any],
            had_outputs: Mapping[str, Resolved],
            earlier: Catalogue | None,
        ) -> Any:
            secret = {
                re.split(r"[.\[]", path)[0] for path, one in had_outputs.items() if one.is_secret
            }
            config = cls.parse(
                from_program(title, values),
                secret_keys={*(secret_keys or ()), *(secret & _MAY_BE_SECRET)},
                others=_plain_token(),
                stack=name,
                namespace=title,
                hetzner=hetzner,
                told=told,
                had_outputs=had_outputs,
                earlier=earlier,
                talos_check=None if outputs_in(given) else talos_check,
            )
            hidden = _MAY_BE_SECRET if secret_keys is None else config.secret_keys
            return config.but(secret_keys=hidden, form=form)

        config: Self = read(given, {}, None)
        if not outputs_in(given):
            return config
        from .outputs import validated_later

        again = partial(read, earlier=config.catalogue)
        return config.but(late=validated_later(config, given, again, title))

    @classmethod
    def parse(
        cls,
        values: Mapping[str, Any],
        *,
        secret_keys: Collection[str] = (),
        texts: Collection[str] = (),
        file: StackFile | None = None,
        misplaced: Sequence[Misplaced] = (),
        others: Iterable[Problem] = (),
        stack: str = "oxide",
        namespace: str = "oxide",
        hetzner: Hetzner | None = None,
        told: Callable[[Problem], Problem | None] | None = None,
        had_outputs: Mapping[str, Resolved] | None = None,
        earlier: Catalogue | None = None,
        talos_check: TalosCheck | None = None,
    ) -> Self:
        """
        Parse and validate raw config values, which are strings or JSON-encoded structures.

        Args:
            secret_keys: The keys that are stored as secrets. Messages never show their values.
            texts: The settings whose list or mapping the stack file stores as one string, so that
                `pulumi config set --path` cannot set a part of them.
            file: The stack file, which shows how the values were typed.
            misplaced: Settings that Pulumi ignores because of their prefix or position.
            others: Problems found elsewhere in the stack config, to report with these.
            stack: The name of the stack, which is the default of `clusterName`.
            hetzner: If given, the settings are also validated against this account.
            told: A function that rewrites each problem to refer to a component's arguments, or
                returns None to drop it. Omit it if the values come from a stack file.
            had_outputs: See `Reader.had_outputs`.
            earlier: The data from Hetzner, if a first pass has queried it.
            talos_check: Adds talosctl's errors if only patches are invalid. For valid settings, a
                resource runs talosctl later.

        Raises one ConfigError that lists all problems.
        """
        reader = Reader(secret_keys, from_stack=told is None, file=file)
        reader.had_outputs = had_outputs or {}
        settings = with_defaults(reader.settings(values, texts, stack))
        try:
            catalogue = hetzner.look(settings, earlier) if hetzner else None
        except ERRORS as error:
            catalogue, location = None, str(settings.given("location"))
            reason = f"and the server types could not be checked at Hetzner: {error}"
            reader.add(Problem("location", location, reason, suggested_fix(error), level=WARNING))
        is_secret = "backup" in reader.secret_keys or not reader.from_stack
        reader.add_all(problems(settings, catalogue, is_secret=is_secret))
        lost = frozenset[str]()
        if misplaced and catalogue:
            meant = {**values, **{one.key: one.value for one in misplaced if one.key}}
            lost = catalogue.servers & _server_names(meant, stack) - _server_names(values, stack)
        reader.add_all([*_ignored(misplaced, lost), *others])
        is_named = settings.given("cluster_name") is not INVALID
        is_new = hetzner is None or (is_named and catalogue and not catalogue.servers)
        errors, doubts = reader.problems(may_exist=not is_new)
        if talos_check:
            errors += _talos_problems(settings, errors, talos_check)
        refused, warnings = (
            tuple(one.text(namespace) for one in (map(told, found) if told else found) if one)
            for found in (errors, doubts)
        )
        if refused:
            raise ConfigError(refused)
        cost = monthly_cost(settings, catalogue) if catalogue else None
        admin_cidrs = known(lambda: _admin_cidrs(settings), settings.given("admin_cidrs"))
        return cls(
            **{**vars(settings), "admin_cidrs": admin_cidrs},
            network_zone=(catalogue.locations if catalogue else ZONES)[settings.location],
            secret_keys=frozenset(secret_keys),
            warnings=warnings,
            catalogue=catalogue,
            memory=catalogue.memory if catalogue else {},
            unused_addresses=catalogue.unused_addresses if catalogue else {},
            cost=announcement(settings, catalogue, cost) if catalogue else "",
            monthly_cost=cost,
            prices=worker_prices(settings, catalogue) if catalogue else {},
        )


def _talos_problems(
    settings: Settings, errors: Sequence[Problem], talos_check: TalosCheck
) -> Iterable[Problem]:
    patches = [match[0] for error in errors if (match := _PATCH.match(error.setting))]
    if not patches or len(patches) < len(errors) or is_offline():
        return ()
    return known(lambda: talos_check(settings, patches), ())


def _admin_cidrs(settings: Settings) -> tuple[str, ...] | None:
    """Return the normalized `adminCidrs`. None means that the user's IP address is detected."""
    if not settings.network.public_control_planes:
        return ()
    current = (CURRENT,) if settings.allows_current else ()
    return settings.admin_cidrs and (*normalise(settings.fixed_admin_cidrs), *current)


def _hetzner(account: Account | None) -> Hetzner | None:
    """
    Return `account`, or by default the stack's Hetzner account, for validating the settings.

    Return None if the account has no API token, or in a unit test.
    """
    if is_offline():
        return None
    account = (account or account_of(None)).with_environment()
    return Hetzner(token=account.token, endpoint=account.endpoint) if account.token else None


def _ignored(misplaced: Sequence[Misplaced], lost: Collection[str]) -> Iterator[Problem]:
    """
    Yield a problem for each setting that is ignored because it is misplaced in the stack file.

    `lost` has the names of the nodes that would be deleted because these settings are ignored. If
    there are any, the problems are errors even for an existing cluster.
    """
    for one in misplaced:
        if lost:
            reason = f"{one.problem.reason}, and {listed(sorted(lost))} would be deleted"
            yield replace(one.problem, reason=reason, level="refused")
        else:
            yield one.problem


def _server_names(values: Mapping[str, Any], stack: str) -> frozenset[str]:
    settings = with_defaults(Reader().settings(values, (), stack))
    return known(lambda: server_names(settings), frozenset[str]())


def _plain_token() -> Iterator[Problem]:
    config, secrets = _runtime_config()
    if config.get(_TOKEN) and _TOKEN not in secrets:
        command = set_command(_TOKEN, secret=True)
        fix = f"{command}, and create a new token if the stack file has been shared"
        reason = "is stored in plain text"
        yield Problem("token", SECRET_TEXT, reason, fix, level=WARNING, namespace="hcloud")


def _runtime_config() -> tuple[dict[str, Any], set[str]]:
    """Return the program's config values by full key, and the set of secret keys."""
    from pulumi.runtime import config as runtime

    # No public function lists the keys that were set with `set_config`.
    require("pulumi", runtime, "CONFIG")

    # `get_config_env` returns None if the host passes `null`.
    config = {**(runtime.get_config_env() or {}), **runtime.CONFIG.get()}
    secrets = runtime.get_config_secret_keys_env() or ()
    return config, {name for name in config if name in secrets or runtime.is_config_secret(name)}


def _runtime_keys(namespace: str) -> tuple[set[str], set[str]]:
    """Return the config keys in one namespace, and the subset that are secrets."""
    prefix = f"{namespace}:"
    keys, secret_keys = (
        {name.removeprefix(prefix) for name in names if name.startswith(prefix)}
        for names in _runtime_config()
    )
    return keys, secret_keys
