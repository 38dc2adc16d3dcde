"""Runs Oxide as a Pulumi program that is configured by the settings of its stack."""

from collections.abc import Collection
from typing import TYPE_CHECKING

import pulumi

from oxide_components.clients.hetzner.account import account_of
from oxide_components.engine.host_errors import report_host_errors
from oxide_components.engine.own_process import (
    collect_garbage_rarely,
    exit_on_interrupt,
    fail_program,
)
from oxide_components.engine.resource import start_plugin
from oxide_components.errors import ConfigError, Problem
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.settings import Settings

if TYPE_CHECKING:
    from oxide_components.components.cluster import Cluster


def load_config(opts: pulumi.ResourceOptions | None = None) -> ClusterConfig:
    """
    Read and validate the stack's settings, and return them as the arguments for a `Cluster`.

    If the cluster has its own hcloud provider, pass the cluster's `opts`.

    If settings are invalid, this function reports all problems and ends the program. In an inline
    Automation API program or a unit test, it raises `pulumi.RunError` with the problems.
    """
    report_host_errors()
    exit_on_interrupt()
    collect_garbage_rarely()
    try:
        return ClusterConfig.load(pulumi.Config(), account_of(opts), talos_check=_talos_problems)
    except ConfigError as error:
        fail_program(str(error))


def _talos_problems(settings: Settings, rejected: Collection[str]) -> list[Problem]:
    # The import is slow, and valid settings do not need it before the plugin starts.
    from oxide_components.components.assembly.resource_args import talos_problems

    return talos_problems(settings, rejected)


def cluster_of_stack(name: str) -> "Cluster":
    """Declare the cluster of the stack's settings. `name` prefixes the names of its resources."""
    config = load_config()
    start_plugin(name, protected=config.deletion_protection)
    # Import the components here, while the plugin starts in parallel. The import takes about as
    # long as the plugin's start.
    from oxide_components.components.cluster import Cluster

    return Cluster(name, config)
