"""Loads the lazy modules of the providers' SDKs, which two threads cannot load at the same time."""

import threading
from importlib import import_module
from typing import Final

LAZY_MODULES: Final = (
    "pulumiverse_talos.client",
    "pulumiverse_talos.cluster",
    "pulumiverse_talos.machine",
    "pulumi_kubernetes.apiextensions",
    "pulumi_kubernetes.apps.v1",
    "pulumi_kubernetes.batch.v1",
    "pulumi_kubernetes.core.v1",
    "pulumi_kubernetes.helm.v3",
    "pulumi_kubernetes.meta.v1",
    "pulumi_kubernetes.rbac.v1",
)

_loading = threading.Lock()


def load_provider_modules() -> None:
    """Load them if the program runs in a thread, as inline Automation API programs do."""
    if threading.current_thread() is threading.main_thread():
        return
    with _loading:
        for name in LAZY_MODULES:
            # The first access to any attribute loads the module.
            hasattr(import_module(name), "outputs")
