"""Runs Oxide as a Pulumi program: no traceback on Ctrl-C, and one error for invalid settings."""

import atexit
import gc
import sys
from typing import TYPE_CHECKING

import pulumi

from oxide_components.clients.account import account_of
from oxide_components.engine.debug_messages import drop_hidden_debug_messages
from oxide_components.engine.program_end import SHOWN, exit_on_interrupt
from oxide_components.engine.resource import start_plugin
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig

if TYPE_CHECKING:
    from oxide_components.components.cluster import Cluster


def load_config(opts: pulumi.ResourceOptions | None = None) -> ClusterConfig:
    """
    Read and validate the stack's settings, as the arguments of a `Cluster`.

    If the cluster has its own hcloud provider, pass the cluster's `opts`.

    If settings are invalid, this reports all problems and exits the program. It also makes Ctrl-C
    exit the program without a traceback.
    """
    exit_on_interrupt()
    # Skip the garbage collection at exit, which takes a tenth of a run without changes.
    atexit.register(gc.freeze)
    drop_hidden_debug_messages()
    try:
        return ClusterConfig.load(pulumi.Config(), account_of(opts))
    except ConfigError as error:
        pulumi.log.error(str(error))
        sys.exit(SHOWN)


def cluster_of_stack(name: str) -> "Cluster":
    """Declare the cluster of the stack's settings. `name` is the prefix of its resource names."""
    config = load_config()
    start_plugin(name, protected=config.deletion_protection)
    # Import the components while the plugin starts. Both take about the same time.
    from oxide_components.components.cluster import Cluster

    return Cluster(name, config)
