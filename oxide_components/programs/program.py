"""Runs Oxide as a Pulumi program that is configured by the settings of its stack."""

from collections.abc import Mapping
from typing import Any, Final, NoReturn

import pulumi

from oxide_components.clients.hetzner.account import account_of
from oxide_components.components.arguments.typed_arguments import ClusterDict
from oxide_components.components.assembly.resource_args import talos_problems
from oxide_components.engine.own_process import (
    exit_on_interrupt,
    fail_program,
)
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig

_USE_OVERRIDES: Final = 'To change settings in code, use load_config(overrides={"workers": 3})'


def load_config(
    opts: pulumi.ResourceOptions | None = None,
    *,
    overrides: ClusterDict = {},  # noqa: B006  never changed; with `| None`, mypy names no wrong key
) -> ClusterConfig:
    """
    Read and validate the stack's settings, and return them as the arguments for a `Cluster`.

    `overrides` are arguments of `Cluster`, which are merged over the stack's settings key by key.
    If the cluster has its own hcloud provider, pass the cluster's `opts`.

    If settings are invalid, this function reports all problems and ends the program. In an inline
    Automation API program or a unit test, it raises `pulumi.RunError` with the problems.
    """
    exit_on_interrupt()
    if isinstance(opts, Mapping) or not isinstance(overrides or {}, Mapping):
        fail_program(f"load_config got an argument of the wrong type. {_USE_OVERRIDES}")
    try:
        config = ClusterConfig.load(
            pulumi.Config(), account_of(opts), overrides=overrides, talos_check=talos_problems
        )
    except ConfigError as error:
        fail_program(str(error))
    return _LoadedConfig(config)


class _LoadedConfig(ClusterConfig):
    """Refuses the usual ways to change a value, which would skip the validation."""

    def __init__(self, config: ClusterConfig | None = None, /, **changes: Any) -> None:
        # `with_values` and `dataclasses.replace` pass keywords.
        if changes:
            self._refuse()
        self.__dict__.update(vars(config))

    def _refuse(self, *_: object, **__: object) -> NoReturn:
        fail_program(
            "The result of load_config() is not a dictionary, and its attributes are read-only. "
            + _USE_OVERRIDES
        )

    keys = update = __or__ = __ror__ = __getitem__ = __setitem__ = __setattr__ = _refuse
