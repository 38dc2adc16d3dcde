"""The lab's paths. All built tools and state are under `.lab` in the checkout."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
"""The checkout."""

VENV = ROOT / ".venv"
"""The project's virtualenv."""

PYTHON = VENV / "bin" / "python"
"""The interpreter of the project's virtualenv."""

LAB = ROOT / ".lab"
"""Built tools, their logs and the default instance."""

BIN = LAB / "bin"
"""Executables; first on PATH in a lab's environment."""

PLUGINS = LAB / "plugins"
"""
The provider plugins. They are not in BIN, because Pulumi prefers plugins on PATH and warns about
them.
"""

DOWNLOADS = LAB / "downloads"
"""Downloaded upstream releases, by host and path. The installed programs link to them."""

KUBERNETES = LAB / "kubernetes"
"""One directory per Kubernetes version with the control plane's executables."""

REAL_NODES = LAB / "real"
"""The real Talos and the real Cilium, once they are installed."""

LOG = LAB / "log"
"""Logs of the installation."""

STAMPS = LAB / "stamps"
"""Hashes of the inputs from which each tool was installed."""

STACK = "lab"
"""Name of the stack that `make up` runs on the default instance."""


def default_state() -> Path:
    """The state directory of the instance that commands act on: LAB_STATE, else `.lab/state`."""
    chosen = os.environ.get("LAB_STATE")
    return Path(chosen).expanduser().resolve() if chosen else LAB / "state"
