"""How Oxide behaves as a Pulumi program: quiet on Ctrl-C, one clean error for a bad configuration."""

import atexit
import gc
import os
import signal
import sys
from typing import TYPE_CHECKING

import pulumi

from oxide_components.clients.account import account_of
from oxide_components.engine.debug_messages import drop_hidden_debug_messages
from oxide_components.engine.resource import start_plugin
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig

if TYPE_CHECKING:
    from oxide_components.components.cluster import Cluster

SHOWN = 32
"""Exit code that tells Pulumi's Python host that the user has already been told."""


def load_config(opts: pulumi.ResourceOptions | None = None) -> ClusterConfig:
    """
    The settings of the stack, for a program that makes one cluster of them.

    If the cluster gets its own hcloud provider, pass the cluster's `opts`.

    What is wrong with them ends the program before anything is declared. From then on an interrupt ends it without a traceback.
    """
    # Pulumi's host interrupts the program whenever a resource fails, not only on Ctrl-C.
    signal.signal(signal.SIGINT, lambda *_: os._exit(SHOWN))
    # At its end Python would search all objects for garbage, which takes a tenth of a run without changes.
    atexit.register(gc.freeze)
    drop_hidden_debug_messages()
    try:
        return ClusterConfig.load(pulumi.Config(), account_of(opts))
    except ConfigError as error:
        pulumi.log.error(str(error))
        sys.exit(SHOWN)


def cluster_of_stack(name: str) -> "Cluster":
    """The cluster that the stack's settings describe; `name` begins the names of its resources."""
    config = load_config()
    start_plugin(name, protected=config.deletion_protection)
    # While the plugin starts, Python reads all of this: both take about as long.
    from oxide_components.components.cluster import Cluster

    return Cluster(name, config)
