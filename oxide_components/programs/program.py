"""
Runs Oxide as a Pulumi program that is configured by the settings of its stack.

Invalid settings are reported together in one error, and Ctrl-C exits without a traceback.
"""

import atexit
import gc
import sys
from typing import TYPE_CHECKING

import pulumi

from oxide_components.engine.debug_messages import drop_hidden_debug_messages
from oxide_components.engine.program_end import SHOWN, exit_on_interrupt
from oxide_components.engine.resource import start_plugin
from oxide_components.errors import ConfigError
from oxide_components.hetzner_client.account import account_of
from oxide_components.settings.cluster_config import ClusterConfig

if TYPE_CHECKING:
    from oxide_components.components.cluster import Cluster


def load_config(opts: pulumi.ResourceOptions | None = None) -> ClusterConfig:
    """
    Read and validate the stack's settings, and return them as the arguments for a `Cluster`.

    If the cluster has its own hcloud provider, pass the cluster's `opts`.

    If settings are invalid, this function reports all problems and exits the program. Calling it
    also makes Ctrl-C exit the program without a traceback.
    """
    exit_on_interrupt()
    # Skip the garbage collection at exit. In a run without changes, it takes a tenth of the time.
    atexit.register(gc.freeze)
    drop_hidden_debug_messages()
    try:
        return ClusterConfig.load(pulumi.Config(), account_of(opts))
    except ConfigError as error:
        pulumi.log.error(str(error))
        sys.exit(SHOWN)


def cluster_of_stack(name: str) -> "Cluster":
    """
    Declare the cluster that the stack's settings describe.

    `name` is the prefix of the names of the cluster's Pulumi resources.
    """
    config = load_config()
    start_plugin(name, protected=config.deletion_protection)
    # Import the components here, while the plugin starts in parallel. The import takes about as
    # long as the plugin's start.
    from oxide_components.components.cluster import Cluster

    return Cluster(name, config)
