"""Runs Oxide as a Pulumi program that is configured by the settings of its stack."""

import pulumi

from oxide_components.clients.hetzner.account import account_of
from oxide_components.components.assembly.resource_args import talos_problems
from oxide_components.engine.own_process import (
    collect_garbage_rarely,
    exit_on_interrupt,
    fail_program,
)
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig


def load_config(opts: pulumi.ResourceOptions | None = None) -> ClusterConfig:
    """
    Read and validate the stack's settings, and return them as the arguments for a `Cluster`.

    If the cluster has its own hcloud provider, pass the cluster's `opts`.

    If settings are invalid, this function reports all problems and ends the program. In an inline
    Automation API program or a unit test, it raises `pulumi.RunError` with the problems.
    """
    exit_on_interrupt()
    collect_garbage_rarely()
    try:
        return ClusterConfig.load(pulumi.Config(), account_of(opts), talos_check=talos_problems)
    except ConfigError as error:
        fail_program(str(error))
