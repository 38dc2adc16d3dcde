"""
The entry point of the settings: turns a stack's config or a program's arguments into a
`ClusterConfig`.

`ClusterConfig.load` reads a stack, and `ClusterConfig.of` takes arguments. Both call `parse`, which
reads the values (`parsing/`) as `schema/` declares them, queries Hetzner, and runs `checks/`.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

lazy import pulumi
lazy from pulumi.runtime import config as runtime

from oxide_components.clients.hetzner.account import Account, account_of
from oxide_components.clients.hetzner.client import ERRORS, suggested_fix
from oxide_components.common.facts.firewall_rules import CURRENT, normalise
from oxide_components.common.facts.hetzner_limits import ZONES
from oxide_components.common.mocked import is_offline
from oxide_components.common.private_names import require
from oxide_components.errors import ATTENTION, ConfigError, Form, Problem, listed
from oxide_components.messages.config_commands import set_command
from oxide_components.messages.redaction import SECRET_TEXT, without_credentials

from .argument_messages import OVERRIDES, for_overrides, for_program, with_arguments
from .catalogue import Catalogue, Hetzner
from .checks.all_checks import problems, with_defaults
from .checks.overridden_pools import omitted_pool_problems
from .checks.version_skew import with_next_conflicts
from .cost import MonthlyCost, announcement, monthly_cost, worker_prices
from .network_advice import NetworkAdvice
from .parsing.misplaced_keys import Misplaced, misplaced_keys
from .parsing.reader import Reader
from .parsing.stack_file import StackFile, project_in_working_directory
from .permanent import for_running_cluster
from .pool_layout import server_names
from .schema.charts import OFFICIAL
from .schema.declaration import SECRET, from_program, outputs_in
from .schema.invalid_values import INVALID, Resolved, known
from .schema.settings import SETTINGS_BY_KEY, Settings
lazy from .outputs import validated_later

if TYPE_CHECKING:
    # mypy names a misspelled key only if the type of a parameter is one TypedDict. With this base,
    # a `ClusterConfig` is accepted in place of the `ClusterDict` of a `Cluster`.
    _Arguments = Any
else:
    _Arguments = object


type TalosCheck = Callable[[Settings, Collection[str]], Iterable[Problem]]
"""Returns talosctl's errors for the settings, given the paths of the patches that are rejected."""

type Reword = Callable[[Problem], Problem | None]
"""Rewrites a problem to refer to a component's arguments, or returns None to drop it."""

_PATCH: Final = re.compile(r"(?:talos\.patches\.\w+|workerPools\[\d+\]\.configPatches)\[\d+\]")
_TOKEN: Final = "hcloud:token"
_MAY_BE_SECRET: Final = frozenset(
    key for key, setting in SETTINGS_BY_KEY.items() if SECRET in setting.notes
)
_PLAIN_AND_WHOLE: Final = (
    frozenset(key for key, setting in SETTINGS_BY_KEY.items() if setting.kind != "object")
    - _MAY_BE_SECRET
)
"""The settings that cannot be secrets, and that an override replaces as a whole."""


@dataclass(frozen=True, kw_only=True)
class ClusterConfig(Settings, _Arguments):  # type: ignore[misc]
    """The validated settings of one cluster, with data looked up at Hetzner."""

    network_zone: str
    """The Hetzner network zone of `location`, which all nodes share."""
    secret_keys: frozenset[str] = frozenset()
    """The top-level settings that are secrets. Values derived from them must be secret too."""
    warnings: tuple[str, ...] = ()
    """The validation warnings, one line each. A run omits those that an update has applied."""
    warned_of: Mapping[Problem, str] = field(default_factory=dict, repr=False, compare=False)
    """The problem behind each warning."""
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
    schematic_source: Sequence[str] = field(default=(), compare=False)
    """The value of `talos.schematicId` if that is set, or else those of `talos.extensions`."""
    form: Form = field(default="stack", compare=False)
    """How the settings were given. Messages name them accordingly."""
    catalogue: Catalogue | None = field(default=None, repr=False, compare=False)
    # Quoted, because a dataclass evaluates its annotations, which would import the SDK.
    late: "pulumi.Output[ClusterConfig] | None" = field(default=None, repr=False, compare=False)  # noqa: UP037
    """The settings with their Outputs resolved and validated. None if they have no Outputs."""

    def once_validated[R](self, read: Callable[[ClusterConfig], R]) -> pulumi.Output[R] | R:
        """
        Call `read` once all Outputs are validated, and return its result, which is never secret.

        Unlike with `input_of`, `read` can use `known` to do without a value that is unknown.
        """
        if self.late is None:
            return read(self)
        unknown: Any = pulumi.UNKNOWN
        return self.late.apply(lambda late: known(lambda: read(late), unknown))

    def stored(self, key: str, address: str) -> pulumi.Input[str]:
        """Make the chart name or URL of the setting `key` a secret if it may have credentials."""
        is_secret_url = key in self.secret_keys and "://" in address and address not in OFFICIAL
        has_credentials = without_credentials(address) != address
        return pulumi.Output.secret(address) if is_secret_url or has_credentials else address

    @classmethod
    def load(
        cls,
        source: pulumi.Config,
        account: Account | None = None,
        *,
        overrides: Mapping[str, Any] | None = None,
        talos_check: TalosCheck | None = None,
    ) -> Self:
        """
        Load the stack config of the running program, merge `overrides` over it, and validate it.

        Raises one ConfigError that lists all problems, including unknown keys.
        """
        config, secrets = _runtime_config()
        foreign_keys = _keys_in("oxide", config) & SETTINGS_BY_KEY.keys()
        if foreign_keys and source.name != "oxide":
            # The stack file has keys with the prefix `oxide:`, but this project has another name,
            # so it would ignore them.
            raise ConfigError(
                f"oxide:{key}: is ignored, because this project is named {source.name}; rename it "
                f"to {source.name}:{key} in the stack file"
                for key in sorted(foreign_keys)
            )
        keys = _keys_in(source.name, config) | SETTINGS_BY_KEY.keys()
        values = {key: value for key in sorted(keys) if (value := source.get(key)) is not None}
        root = pulumi.get_root_directory() or project_in_working_directory(pulumi.get_project())
        file = StackFile.read(Path(root), pulumi.get_stack(), source.name) if root else StackFile()
        misplaced = list(misplaced_keys(source.name, pulumi.get_stack(), config, secrets, file))
        arguments = from_program(OVERRIDES, overrides or {})
        # Nothing shows a value that an override replaces, so that value may be any secret.
        replaced = _PLAIN_AND_WHOLE.intersection(arguments)
        secret_keys = _keys_in(source.name, secrets) - replaced
        hetzner = _hetzner(account)

        def validate(
            given: Mapping[str, Any],
            had_outputs: Mapping[str, Resolved],
            earlier: Catalogue | None,
        ) -> Any:
            parsed = cls.parse(
                values,
                overrides=from_program(OVERRIDES, given),
                secret_keys=secret_keys | _keys_with_secrets(had_outputs),
                texts=file.texts,
                file=file,
                # Report misplaced keys only if the settings use the project's namespace. A program
                # with a custom namespace may read other namespaces on purpose.
                misplaced=misplaced if source.name == pulumi.get_project() else (),
                others=_plain_token_warnings(),
                stack=pulumi.get_stack(),
                namespace=source.name,
                hetzner=hetzner,
                had_outputs=had_outputs,
                earlier=earlier,
                talos_check=None if outputs_in(arguments) else talos_check,
            )
            # As in `of`, a plain value in code may be a secret.
            stored_as_secrets = parsed.secret_keys | _MAY_BE_SECRET.intersection(arguments)
            return parsed.with_values(secret_keys=stored_as_secrets)

        loaded: Self = _in_two_passes(validate, arguments, "load_config")
        return loaded

    @classmethod
    def of(
        cls,
        name: str,
        args: Mapping[str, Any],
        secret_keys: Collection[str] | None = None,
        account: Account | None = None,
        told: Reword | None = None,
        *,
        form: Form = "cluster",
        talos_check: TalosCheck | None = None,
        misplaced_network: Problem | None = None,
    ) -> Self:
        """
        Validate settings that a program passes as arguments, with snake_case or camelCase keys.

        Args:
            name: The default of `cluster_name`.
            secret_keys: The settings that are secrets. If None, every setting that is allowed to be
                a secret is stored as one, but messages still show its value.
            told: For components whose arguments are named differently from the settings.
            misplaced_network: See `NetworkAdvice.misplaced`.

        Raises one ConfigError that lists all problems.
        """
        title = f"Cluster {name}"
        reword = told or partial(for_program, form=form)
        arguments = from_program(title, args)
        has_outputs = bool(outputs_in(arguments))
        hetzner = _hetzner(account)

        def validate(
            values: Mapping[str, Any],
            had_outputs: Mapping[str, Resolved],
            earlier: Catalogue | None,
        ) -> Any:
            config = cls.parse(
                from_program(title, values),
                secret_keys={*(secret_keys or ()), *_keys_with_secrets(had_outputs)},
                others=_plain_token_warnings(),
                stack=name,
                namespace=title,
                hetzner=hetzner,
                told=reword,
                had_outputs=had_outputs,
                earlier=earlier,
                talos_check=None if has_outputs else talos_check,
                form=form,
                misplaced_network=misplaced_network,
            )
            stored_as_secrets = _MAY_BE_SECRET if secret_keys is None else config.secret_keys
            return config.with_values(secret_keys=stored_as_secrets, form=form)

        config: Self = _in_two_passes(validate, arguments, title)
        return config

    @classmethod
    def parse(
        cls,
        values: Mapping[str, Any],
        *,
        overrides: Mapping[str, Any] | None = None,
        secret_keys: Collection[str] = (),
        texts: Collection[str] = (),
        file: StackFile | None = None,
        misplaced: Sequence[Misplaced] = (),
        others: Iterable[Problem] = (),
        stack: str = "oxide",
        namespace: str = "oxide",
        hetzner: Hetzner | None = None,
        told: Reword | None = None,
        had_outputs: Mapping[str, Resolved] | None = None,
        earlier: Catalogue | None = None,
        talos_check: TalosCheck | None = None,
        form: Form = "stack",
        misplaced_network: Problem | None = None,
    ) -> Self:
        """
        Parse and validate raw config values, which are strings or JSON-encoded structures.

        Args:
            overrides: A program's arguments from `from_program`, to merge over `values`.
            secret_keys: The keys that are stored as secrets. Messages never show their values.
            texts: The settings whose list or mapping the stack file stores as one string, so that
                `pulumi config set --path` cannot set a part of them.
            file: The stack file, which shows how the values were typed.
            misplaced: Settings that Pulumi ignores because of their prefix or position.
            others: Problems found elsewhere in the stack config, to report with these.
            stack: The name of the stack, which is the default of `clusterName`.
            hetzner: If given, the settings are also validated against this account.
            told: Rewrites each problem. Omit it if the values come from a stack file.
            had_outputs: See `Reader.had_outputs`.
            earlier: The data from Hetzner, if a first pass has queried it.
            talos_check: Adds talosctl's errors if only patches are invalid. For valid settings, a
                resource runs talosctl later.
            misplaced_network: See `NetworkAdvice.misplaced`.

        Raises one ConfigError that lists all problems.
        """
        reader = Reader(secret_keys, from_stack=told is None, file=file)
        reader.had_outputs = had_outputs or {}
        given = reader.settings(values, texts, stack, overrides)
        settings = with_defaults(given)
        catalogue = _query_hetzner(hetzner, settings, earlier, reader) if hetzner else None

        is_secret = "backup" in reader.secret_keys or reader.is_in_code("backup.bucket.secretKey")
        is_named = settings.given("cluster_name") is not INVALID
        is_new = hetzner is None or (is_named and catalogue and not catalogue.servers)
        is_restore = known(lambda: bool(settings.backup.restore_from), False)
        check = partial(problems, catalogue=catalogue, is_secret=is_secret)
        # A restored cluster needs the CIDRs of the old one.
        may_choose = bool(is_new) and not is_restore
        advice = NetworkAdvice(settings, catalogue, reader, form, misplaced_network)
        reader.add_all(advice.problems(check, may_choose=may_choose))
        names_of = partial(_server_names, stack=stack, overrides=overrides)
        reader.add_all([*_misplaced_problems(misplaced, values, names_of, catalogue), *others])
        reader.add_all(_hidden_warning(path, namespace) for path in reader.hidden)
        if catalogue and "workerPools" in reader.hidden:
            stored = Reader().settings(values, (), stack)
            reader.add_all(omitted_pool_problems(stored, catalogue, settings))
        if reader.overridden:
            told = partial(for_overrides, overridden=reader.overridden)
        errors, warnings = reader.problems(may_exist=not is_new, is_restore=is_restore)
        is_running = bool(catalogue and catalogue.servers)
        errors = with_next_conflicts(errors, reader.suggested, settings, is_running=is_running)
        if is_running:
            errors = list(map(for_running_cluster, errors))
            warnings = list(map(for_running_cluster, warnings))
        if talos_check:
            errors += _talos_problems(settings, errors, talos_check)
        if messages := _messages(errors, namespace, told):
            raise ConfigError(dict.fromkeys(messages.values()))

        warned_of = _messages(warnings, namespace, told)
        cost = monthly_cost(settings, catalogue) if catalogue else None
        admin_cidrs = known(lambda: _admin_cidrs(settings), settings.given("admin_cidrs"))
        named_id = known(lambda: given.talos.schematic_id, "")
        return cls(
            **{**vars(settings), "admin_cidrs": admin_cidrs},
            network_zone=(catalogue.locations if catalogue else ZONES)[settings.location],
            schematic_source=(named_id,) if named_id else known(lambda: given.talos.extensions, ()),
            secret_keys=frozenset(secret_keys),
            form=reader.overridden or "stack",
            warnings=tuple(dict.fromkeys(warned_of.values())),
            warned_of=warned_of,
            catalogue=catalogue,
            memory=catalogue.memory if catalogue else {},
            unused_addresses=catalogue.unused_addresses if catalogue else {},
            cost=announcement(settings, catalogue, cost) if catalogue else "",
            monthly_cost=cost,
            prices=worker_prices(settings, catalogue) if catalogue else {},
        )


def _in_two_passes(
    validate: Callable[..., ClusterConfig], arguments: Mapping[str, Any], title: str
) -> Any:
    """Validate a program's arguments now, and again once their Outputs have resolved."""
    config = validate(arguments, had_outputs={}, earlier=None)
    if not outputs_in(arguments):
        return config
    validate_again = partial(validate, earlier=config.catalogue)
    argument_of = partial(with_arguments, form=config.form)
    late = validated_later(config, arguments, validate_again, title, argument_of)
    return config.with_values(late=late)


def _hidden_warning(path: str, namespace: str) -> Problem:
    reason = f"is ignored, because the program's {OVERRIDES} replace it"
    fix = f"remove it from the stack, or from the {OVERRIDES}"
    return Problem(
        path, "", reason, fix, level=ATTENTION, namespace=namespace, fix_without_keys=fix
    )


def _query_hetzner(
    hetzner: Hetzner, settings: Settings, earlier: Catalogue | None, reader: Reader
) -> Catalogue | None:
    """Return Hetzner's catalog, or add a warning to `reader` if the request fails."""
    try:
        return hetzner.look(settings, earlier)
    except ERRORS as error:
        location = str(settings.given("location"))
        reason = f"and the server types could not be checked at Hetzner: {error}"
        reader.add(Problem("location", location, reason, suggested_fix(error), level=ATTENTION))
        return None


def _messages(
    entries: Iterable[Problem], namespace: str, reword: Reword | None
) -> dict[Problem, str]:
    reworded = {problem: reword(problem) if reword else problem for problem in entries}
    return {problem: shown.text(namespace) for problem, shown in reworded.items() if shown}


def _keys_with_secrets(outputs: Mapping[str, Resolved]) -> frozenset[str]:
    paths = (path for path, output in outputs.items() if output.is_secret)
    return _MAY_BE_SECRET.intersection(re.split(r"[.\[]", path)[0] for path in paths)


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
    """Return a client for `account`, by default the stack's. None without a token, or in a test."""
    if is_offline():
        return None
    account = (account or account_of(None)).with_environment()
    return Hetzner(token=account.token, endpoint=account.endpoint) if account.token else None


def _misplaced_problems(
    misplaced: Sequence[Misplaced],
    values: Mapping[str, Any],
    names_of: Callable[[Mapping[str, Any]], frozenset[str]],
    catalog: Catalogue | None,
) -> list[Problem]:
    """Report ignored settings. If nodes would be deleted, even an existing cluster fails."""
    likely = [entry.problem for entry in misplaced if entry.is_likely]
    if not misplaced or not catalog:
        return likely
    intended = {key: value for entry in misplaced for key, value in entry.intended.items()}
    undeclared = names_of({**values, **intended}) - names_of(values)
    if not (deleted := catalog.servers & undeclared):
        return likely
    harm = f"and {listed(sorted(deleted))} would be deleted"
    ignored = [entry.problem for entry in misplaced if entry.intended]
    return [replace(error, reason=f"{error.reason}, {harm}", level="refused") for error in ignored]


def _server_names(
    values: Mapping[str, Any], stack: str, overrides: Mapping[str, Any] | None
) -> frozenset[str]:
    settings = with_defaults(Reader().settings(values, (), stack, overrides))
    return known(lambda: server_names(settings), frozenset[str]())


def _plain_token_warnings() -> Iterator[Problem]:
    config, secrets = _runtime_config()
    if config.get(_TOKEN) and _TOKEN not in secrets:
        command = set_command(_TOKEN, secret=True)
        fix = f"{command}, and create a new token if the stack file has been shared"
        reason = "is stored in plain text"
        yield Problem("token", SECRET_TEXT, reason, fix, level=ATTENTION, namespace="hcloud")


def _runtime_config() -> tuple[dict[str, Any], set[str]]:
    """Return the program's config values by full key, and the set of secret keys."""
    # No public function lists the keys that were set with `set_config`.
    require("pulumi", runtime, "CONFIG")

    # `get_config_env` returns None if the host passes `null`.
    config = {**(runtime.get_config_env() or {}), **runtime.CONFIG.get()}
    secrets = runtime.get_config_secret_keys_env() or ()
    return config, {name for name in config if name in secrets or runtime.is_config_secret(name)}


def _keys_in(namespace: str, full_keys: Iterable[str]) -> set[str]:
    prefix = f"{namespace}:"
    return {key.removeprefix(prefix) for key in full_keys if key.startswith(prefix)}
